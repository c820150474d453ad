//! B3 headers of Zipkin and older service meshes, in the single and the multiple form.

use crate::context::{Carrier, Field};

use super::parent::trim;
use super::{Extracted, ParentFound, SpanId, TraceContext, TraceFlags, TraceId, id};

const SINGLE: Field = Field::known("b3");
const TRACE_ID: Field = Field::known("x-b3-traceid");
const SPAN_ID: Field = Field::known("x-b3-spanid");
const PARENT_ID: Field = Field::known("x-b3-parentspanid");
const SAMPLED: Field = Field::known("x-b3-sampled");
const FLAGS: Field = Field::known("x-b3-flags");

/// Reads the B3 context that a peer sent: the single header, or the multiple headers if there is no
/// single one.
///
/// Ids can come without a sampling decision, which leaves the decision to the receiver. A decision
/// can come without ids.
pub(crate) fn read_b3<C: Carrier>(carrier: &C) -> Extracted {
    let read = match only_value(carrier, SINGLE) {
        Ok(Some(value)) => parse_single_header(value),
        Ok(None) => read_multiple_headers(carrier),
        Err(Malformed) => Err(Malformed),
    };
    read.unwrap_or_else(|Malformed| Extracted::none(ParentFound::Malformed))
}

/// Removes all B3 headers.
pub(crate) fn remove_b3<C: Carrier>(carrier: &mut C) {
    for field in [SINGLE, TRACE_ID, SPAN_ID, PARENT_ID, SAMPLED, FLAGS] {
        carrier.remove(field);
    }
}

#[derive(Debug)]
struct Malformed;

/// Returns the value of a field that may occur only once.
fn only_value<C: Carrier>(carrier: &C, field: Field) -> Result<Option<&[u8]>, Malformed> {
    let mut values = carrier.get_all(field);
    match (values.next(), values.next()) {
        (value, None) => Ok(value.map(trim)),
        _ => Err(Malformed),
    }
}

/// Returns the first value of a field. B3 defines that rule for its multiple headers.
fn first_value<C: Carrier>(carrier: &C, field: Field) -> Option<&[u8]> {
    carrier.get_all(field).next().map(trim)
}

/// Parses `{trace id}-{span id}`, optionally followed by `-{decision}` and `-{parent span id}`, or
/// a decision alone.
fn parse_single_header(value: &[u8]) -> Result<Extracted, Malformed> {
    let mut parts = value.split(|byte| *byte == b'-');
    let first = parts.next().unwrap_or_default();
    let Some(span) = parts.next() else {
        return Ok(without_ids(parse_sampling_decision(first)?));
    };
    let sampled = parts.next().map(parse_sampling_decision).transpose()?;
    if let Some(parent) = parts.next() {
        span_id(parent)?;
    }
    if parts.next().is_some() {
        return Err(Malformed);
    }
    with_ids(first, span, sampled)
}

fn read_multiple_headers<C: Carrier>(carrier: &C) -> Result<Extracted, Malformed> {
    let sampled = match (first_value(carrier, FLAGS), first_value(carrier, SAMPLED)) {
        // Debug implies sampled.
        (Some(b"1"), _) => Some(true),
        (_, Some(value)) => Some(parse_sampling_decision(value)?),
        (_, None) => None,
    };
    match (
        first_value(carrier, TRACE_ID),
        first_value(carrier, SPAN_ID),
    ) {
        (Some(trace), Some(span)) => with_ids(trace, span, sampled),
        (None, None) => Ok(sampled.map_or(Extracted::none(ParentFound::Missing), without_ids)),
        _ => Err(Malformed),
    }
}

fn with_ids(trace: &[u8], span: &[u8], sampled: Option<bool>) -> Result<Extracted, Malformed> {
    // B3 does not state whether the ids are random, so the random flag stays unset.
    let flags = TraceFlags::default().sampled(sampled.unwrap_or_default());
    Ok(Extracted {
        context: Some(TraceContext::new(trace_id(trace)?, span_id(span)?, flags)),
        sampled,
        ..Extracted::none(ParentFound::Valid)
    })
}

/// A sampling decision without ids.
fn without_ids(sampled: bool) -> Extracted {
    Extracted {
        sampled: Some(sampled),
        ..Extracted::none(ParentFound::Missing)
    }
}

/// Parses a sampling decision. `d` means debug. Older senders write `true` and `false`.
fn parse_sampling_decision(value: &[u8]) -> Result<bool, Malformed> {
    match value {
        b"1" | b"d" | b"true" => Ok(true),
        b"0" | b"false" => Ok(false),
        _ => Err(Malformed),
    }
}

/// Parses 16 bytes, or 8 bytes that are padded with zeros on the left.
fn trace_id(digits: &[u8]) -> Result<TraceId, Malformed> {
    let id = if let Ok(short) = digits.try_into() {
        id::decode::<8, 16>(short).and_then(|bytes| TraceId::from_u64(u64::from_be_bytes(bytes)))
    } else {
        let digits = digits.try_into().ok();
        digits
            .and_then(id::decode::<16, 32>)
            .and_then(TraceId::from_bytes)
    };
    id.ok_or(Malformed)
}

fn span_id(digits: &[u8]) -> Result<SpanId, Malformed> {
    let digits = digits.try_into().ok();
    let id = digits
        .and_then(id::decode::<8, 16>)
        .and_then(SpanId::from_bytes);
    id.ok_or(Malformed)
}
