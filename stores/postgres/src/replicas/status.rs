//! The role of a server, and its position in the write-ahead log (WAL).

use std::time::Duration;

use super::position::{History, Position};

/// Returns one text: a setting of the session, and the words that [`Status::parse`] reads. It is
/// sent as a simple query: that takes one round trip with each driver, and works behind a pooler.
///
/// - `pg_is_in_recovery` comes first, because a promoted server keeps its last replay position.
/// - The control file has the timeline only minutes after a promotion. The WAL receiver and the
///   name of the current WAL file have it at once.
/// - Without a receiver, the file in replay has the timeline. A diverged replica fetches the
///   history of a later timeline, but none of its WAL files.
/// - `query_to_xml` defers the check of the right to list files, which would fail the whole query.
/// - `pg_current_wal_lsn` would miss commits with `synchronous_commit = off`.
/// - Lag is measured by the flushed position, because an idle primary keeps other records for 15 s.
/// - A replica that has replayed no commit since its start has the time of its checkpoint.
pub(super) const QUERY: &str = "
SELECT coalesce(current_setting('client_connection_check_interval', true), 'none') || ' ' || CASE
WHEN now() <> statement_timestamp() THEN 'transaction'
WHEN pg_is_in_recovery() THEN concat_ws(' ', 'replica',
    (pg_control_system()).system_identifier,
    greatest((pg_control_recovery()).min_recovery_end_timeline, coalesce(
        (SELECT received_tli FROM pg_stat_wal_receiver),
        CASE WHEN has_function_privilege('pg_ls_waldir()', 'EXECUTE') THEN substring(query_to_xml($$
            SELECT max(('x' || left(name, 8))::bit(32)::bigint) AS timeline
            FROM pg_ls_waldir(), pg_control_init(), int8(pg_last_wal_replay_lsn() - '0/1') AS lsn
            WHERE lower(substr(name, 9)) = lpad(to_hex(lsn >> 32), 8, '0')
                || lpad(to_hex(lsn % 4294967296 / bytes_per_wal_segment), 8, '0')
        $$, false, true, '')::text, '<timeline>([0-9]+)')::bigint END)),
    pg_last_wal_replay_lsn() - '0/0',
    coalesce(pg_last_wal_receive_lsn() - '0/0', 0),
    (1000 * extract(epoch FROM coalesce(pg_last_xact_replay_timestamp(),
        (pg_control_checkpoint()).checkpoint_time)))::bigint)
ELSE concat_ws(' ', 'primary',
    (pg_control_system()).system_identifier,
    ('x' || left(pg_walfile_name(pg_current_wal_insert_lsn()), 8))::bit(32)::bigint,
    pg_current_wal_insert_lsn() - '0/0',
    (SELECT concat_ws(' ', wal_block_size, bytes_per_wal_segment, max_data_alignment)
        FROM pg_control_init()),
    pg_current_wal_flush_lsn() - '0/0',
    (1000 * extract(epoch FROM clock_timestamp()))::bigint)
END";

/// The bytes of the header of a WAL page, before alignment.
const PAGE_HEADER: u64 = 20;
/// The bytes of the header of a segment's first page, before alignment.
const SEGMENT_HEADER: u64 = 36;

/// The state of a server at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Status {
    pub(super) role: Role,
    /// Includes every commit that a query on this server can have seen so far.
    pub(super) position: Position,
    pub(super) progress: Progress,
}

/// The WAL position that a primary has flushed, or that a replica has replayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Progress {
    pub(super) lsn: u64,
    /// A time since 1970 on the primary's clock. The server has all commits before it.
    pub(super) time: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Primary,
    Replica,
}

impl Status {
    /// Reads the result of [`QUERY`]. Returns `None` for a connection in a transaction.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut words = text.split(' ');
        let role = words.next()?;
        let cluster = words.next()?.parse::<i64>().ok()?;
        let history = History {
            cluster: u64::from_be_bytes(cluster.to_be_bytes()),
            timeline: words.next()?.parse().ok()?,
        };
        let mut number = || words.next()?.parse::<u64>().ok();
        let (role, seen, lsn) = if role == "primary" {
            let last = last_record(number()?, number()?, number()?, number()?)?;
            (Role::Primary, last, number()?.min(last))
        } else {
            let replayed = number()?;
            (Role::Replica, visible(replayed, number()?), replayed)
        };
        let time = Duration::from_millis(number()?);
        Some(Self {
            role,
            position: Position::new(history, seen),
            progress: Progress { lsn, time },
        })
    }
}

/// Returns the end of the last record. The insert position is past the header of an empty page, and
/// the replica of an idle primary never gets there.
fn last_record(insert: u64, page: u64, segment: u64, alignment: u64) -> Option<u64> {
    for (size, header) in [(segment, SEGMENT_HEADER), (page, PAGE_HEADER)] {
        let header = header.checked_next_multiple_of(alignment)?;
        if insert.checked_rem(size)? == header {
            return insert.checked_sub(header);
        }
    }
    Some(insert)
}

/// A commit becomes visible before the replay position moves. So a read may have seen the next
/// record too, unless the replica has received none.
const fn visible(replayed: u64, received: u64) -> u64 {
    if received == replayed {
        replayed
    } else {
        replayed.saturating_add(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lsn(text: &str) -> u64 {
        Status::parse(text).unwrap().position.lsn
    }

    #[test]
    fn only_a_position_after_a_header_is_rounded() {
        let segment = 1 << 24;
        for (insert, alignment, expected) in [
            (8192 + 24, 8, 8192),
            (8192 + 32, 8, 8192 + 32),
            (8192 + 40, 8, 8192 + 40),
            (segment + 40, 8, segment),
            (segment + 48, 8, segment + 48),
            (8192 + 20, 4, 8192),
            (8192 + 24, 4, 8192 + 24),
            (segment + 36, 4, segment),
        ] {
            let text = format!("primary -7 1 {insert} 8192 {segment} {alignment} 0 0");
            assert_eq!(lsn(&text), expected, "{text}");
        }
    }

    #[test]
    fn replica_position_includes_the_wal_record_being_replayed() {
        assert_eq!(lsn("replica 7 1 800 800 0"), 800);
        assert_eq!(lsn("replica 7 1 800 900 0"), 801);
        // The replica reads an archive, or its own files after a restart.
        assert_eq!(lsn("replica 7 1 800 0 0"), 801);
    }
}
