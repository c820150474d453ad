//! The status of a gRPC call.

use http::header::HeaderName;
use http::{HeaderMap, StatusCode};

const STATUS_NAME: &str = "grpc-status";
pub(super) const GRPC_STATUS: HeaderName = HeaderName::from_static(STATUS_NAME);

/// A gRPC status code, with the names and numbers of gRPC's `statuscodes.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
#[repr(u8)]
pub enum Code {
    /// The call succeeded.
    Ok = 0,
    /// The call was cancelled, usually by its caller.
    Cancelled = 1,
    /// The call failed with an unlisted code, or without a code.
    Unknown = 2,
    /// The argument is invalid in any state of the service.
    InvalidArgument = 3,
    /// The deadline passed; the call may have run anyway.
    DeadlineExceeded = 4,
    /// The requested entity does not exist.
    NotFound = 5,
    /// The entity to create already exists.
    AlreadyExists = 6,
    /// The caller lacks the permission for this call.
    PermissionDenied = 7,
    /// A quota or a resource is exhausted, or a message is too large.
    ResourceExhausted = 8,
    /// The service is not in the state that the call requires.
    FailedPrecondition = 9,
    /// The call conflicted with another one; retry at a higher level, such as the whole
    /// transaction.
    Aborted = 10,
    /// The call went past the valid range, such as the end of a file.
    OutOfRange = 11,
    /// The service does not have the method.
    Unimplemented = 12,
    /// An internal error of the service.
    Internal = 13,
    /// The service cannot be reached, or does not accept calls at the moment.
    Unavailable = 14,
    /// Data was lost or corrupted.
    DataLoss = 15,
    /// The caller is not authenticated.
    Unauthenticated = 16,
}

impl Code {
    /// All codes, ordered by number.
    pub const ALL: [Self; 17] = [
        Self::Ok,
        Self::Cancelled,
        Self::Unknown,
        Self::InvalidArgument,
        Self::DeadlineExceeded,
        Self::NotFound,
        Self::AlreadyExists,
        Self::PermissionDenied,
        Self::ResourceExhausted,
        Self::FailedPrecondition,
        Self::Aborted,
        Self::OutOfRange,
        Self::Unimplemented,
        Self::Internal,
        Self::Unavailable,
        Self::DataLoss,
        Self::Unauthenticated,
    ];

    /// Returns the number on the wire, 0 to 16.
    pub const fn number(self) -> u8 {
        self as u8
    }

    /// Returns the code with this number, or [`Unknown`](Self::Unknown) if the number is not
    /// listed.
    pub(crate) fn of_number(number: u32) -> Self {
        let code = usize::try_from(number)
            .ok()
            .and_then(|at| Self::ALL.get(at));
        code.copied().unwrap_or(Self::Unknown)
    }

    /// Reads `grpc-status` from the trailers of a response, or from its headers if the response is
    /// Trailers-Only. Returns `None` if the field is missing.
    ///
    /// A valid value is a decimal number without sign, space or leading zero (gRPC over HTTP/2,
    /// *Responses*). Any other value is [`Unknown`](Self::Unknown), as `statuscodes.md` specifies
    /// for a status that cannot be parsed. So are two values that differ.
    pub fn of_metadata(metadata: &HeaderMap) -> Option<Self> {
        // Metadata has few names, and a client's call reads it six times. A lookup by hash takes
        // about 200 instructions each time, in callgrind's profile of `Stack::tonic_client`.
        let fields = metadata.iter();
        let statuses = fields.filter(|(name, _)| name.as_str() == STATUS_NAME);
        let mut values = statuses.map(|(_, value)| value.as_bytes());
        let value = values.next()?;
        let code = if values.all(|other| other == value) {
            number(value).map(Self::of_number)
        } else {
            None
        };
        Some(code.unwrap_or(Self::Unknown))
    }

    /// Returns the code of a response without `grpc-status`, by gRPC's
    /// `http-grpc-status-mapping.md`.
    ///
    /// Such a response comes from an intermediary that does not support gRPC. A status that is not
    /// in that document is [`Unknown`](Self::Unknown).
    pub const fn of_http(status: StatusCode) -> Self {
        match status.as_u16() {
            400 => Self::Internal,
            401 => Self::Unauthenticated,
            403 => Self::PermissionDenied,
            404 => Self::Unimplemented,
            429 | 502..=504 => Self::Unavailable,
            _ => Self::Unknown,
        }
    }
}

/// Parses `0`, or digits without a leading zero. Returns `u32::MAX`, an unlisted code, for numbers
/// that are too large.
fn number(digits: &[u8]) -> Option<u32> {
    let is_plain = match digits {
        [b'0'] => true,
        [b'1'..=b'9', rest @ ..] => rest.iter().all(u8::is_ascii_digit),
        _ => false,
    };
    let digits = std::str::from_utf8(digits).ok().filter(|_| is_plain)?;
    Some(digits.parse().unwrap_or(u32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderValue;

    fn code_from_values(values: &[&[u8]]) -> Option<Code> {
        let mut metadata = HeaderMap::new();
        for value in values {
            metadata.append(GRPC_STATUS, HeaderValue::from_bytes(value).unwrap());
        }
        Code::of_metadata(&metadata)
    }

    #[test]
    fn every_number_is_read_as_its_code() {
        for (number, code) in (0_u32..).zip(Code::ALL) {
            assert_eq!(u32::from(code.number()), number);
            assert_eq!(Code::of_number(number), code);
            assert_eq!(
                code_from_values(&[number.to_string().as_bytes()]),
                Some(code)
            );
        }
    }

    #[test]
    fn unlisted_number_is_unknown() {
        for number in [17, 100, u32::MAX] {
            assert_eq!(Code::of_number(number), Code::Unknown);
        }
        for wire in ["17", "4294967295", "4294967296", &"9".repeat(4000)] {
            assert_eq!(
                code_from_values(&[wire.as_bytes()]),
                Some(Code::Unknown),
                "{wire}"
            );
        }
    }

    #[test]
    fn malformed_status_is_unknown() {
        let odd: [&[u8]; 14] = [
            b"", b" ", b"00", b"05", b" 0", b"0 ", b"+0", b"-0", b"-1", b"0x0", b"OK", b"0.0",
            b"0,0", b"\xff",
        ];
        for wire in odd {
            assert_eq!(code_from_values(&[wire]), Some(Code::Unknown), "{wire:?}");
        }
    }

    #[test]
    fn duplicate_statuses_must_be_equal() {
        assert_eq!(code_from_values(&[]), None);
        assert_eq!(code_from_values(&[b"14", b"14"]), Some(Code::Unavailable));
        assert_eq!(code_from_values(&[b"0", b"14"]), Some(Code::Unknown));
        assert_eq!(code_from_values(&[b"14", b"0"]), Some(Code::Unknown));
    }

    #[test]
    fn http_status_is_mapped_as_documented() {
        for status in 100..=999_u16 {
            let expected = match status {
                400 => Code::Internal,
                401 => Code::Unauthenticated,
                403 => Code::PermissionDenied,
                404 => Code::Unimplemented,
                429 | 502 | 503 | 504 => Code::Unavailable,
                _ => Code::Unknown,
            };
            let status = StatusCode::from_u16(status).unwrap();
            assert_eq!(Code::of_http(status), expected, "{status}");
        }
    }
}
