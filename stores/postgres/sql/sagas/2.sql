-- Only indexes, so runners of the first release continue, and their rows are in the right lanes.

-- The lanes of `Record::lane`. No other index has the order of the last column, so a claim of one
-- lane never reads the backlog of another.
CREATE INDEX ON mainstay.sagas (name, version, (CASE
    WHEN reason = 'handed over' OR (reason = '' AND claims > 0) THEN 1
    WHEN reason = '' THEN 4
    WHEN substr(reason, 1, 9) = 'the undo ' THEN 3
    WHEN claims > 0 THEN 2
END), (due AT TIME ZONE 'UTC')) WHERE status = 'running';

-- For lists. Most sagas are done, so the primary key finds those.
CREATE INDEX ON mainstay.sagas (name, status, id) WHERE status <> 'done';
