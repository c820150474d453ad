//! Reads the fields of a protobuf message: the part of the wire format that this module needs.
//!
//! The parser borrows its input and does not allocate. It is not recursive: the caller parses each
//! nested message explicitly, so input cannot increase the depth of the stack.

/// The fields of one message, in wire order.
#[derive(Clone, Debug)]
pub(super) struct Fields<'a>(&'a [u8]);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Field<'a> {
    pub(super) number: u32,
    pub(super) value: Value<'a>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Value<'a> {
    Varint(u64),
    /// A string, bytes or a message.
    Bytes(&'a [u8]),
    /// Four or eight bytes. No field that is read here has this type.
    Fixed,
}

/// The bytes are not a valid message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Malformed;

/// A varint has at most ten bytes, of seven bits each.
const VARINT_MAX: usize = 10;

impl<'a> Fields<'a> {
    pub(super) const fn of(message: &'a [u8]) -> Self {
        Self(message)
    }

    /// Returns the next field, or `None` at the end. Groups, which protobuf has deprecated, are
    /// malformed.
    pub(super) fn next(&mut self) -> Result<Option<Field<'a>>, Malformed> {
        if self.0.is_empty() {
            return Ok(None);
        }
        let tag = u32::try_from(self.varint()?).map_err(|_| Malformed)?;
        let value = match tag & 0b111 {
            0 => Value::Varint(self.varint()?),
            1 => self.take(8).map(|_| Value::Fixed)?,
            2 => {
                let length = usize::try_from(self.varint()?).map_err(|_| Malformed)?;
                Value::Bytes(self.take(length)?)
            }
            5 => self.take(4).map(|_| Value::Fixed)?,
            _ => return Err(Malformed),
        };
        match tag >> 3 {
            0 => Err(Malformed),
            number => Ok(Some(Field { number, value })),
        }
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], Malformed> {
        let (taken, rest) = self.0.split_at_checked(length).ok_or(Malformed)?;
        self.0 = rest;
        Ok(taken)
    }

    /// Reads a varint. Bits past the 64th are malformed: the sender uses another type for the
    /// field.
    fn varint(&mut self) -> Result<u64, Malformed> {
        let mut number = 0_u64;
        for (at, shift) in (0..VARINT_MAX).zip((0_u32..).step_by(7)) {
            let byte = *self.0.get(at).ok_or(Malformed)?;
            let bits = u64::from(byte & 0x7f);
            let shifted = bits.checked_shl(shift).ok_or(Malformed)?;
            if shifted >> shift != bits {
                return Err(Malformed);
            }
            number |= shifted;
            if byte & 0x80 == 0 {
                self.take(at.saturating_add(1))?;
                return Ok(number);
            }
        }
        Err(Malformed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_all_fields(message: &[u8]) -> Result<Vec<Field<'_>>, Malformed> {
        let mut fields = Fields::of(message);
        let mut all = Vec::new();
        while let Some(field) = fields.next()? {
            all.push(field);
        }
        Ok(all)
    }

    #[expect(
        clippy::unnecessary_wraps,
        reason = "the same type as the result of `read_all_fields`"
    )]
    fn one_field(number: u32, value: Value<'_>) -> Result<Vec<Field<'_>>, Malformed> {
        Ok(vec![Field { number, value }])
    }

    /// The examples of protobuf's *Encoding* page.
    #[test]
    fn documented_examples_are_read() {
        assert_eq!(
            read_all_fields(&[0x08, 0x96, 0x01]),
            one_field(1, Value::Varint(150))
        );
        let text = [0x12, 0x07, 0x74, 0x65, 0x73, 0x74, 0x69, 0x6e, 0x67];
        assert_eq!(
            read_all_fields(&text),
            one_field(2, Value::Bytes(b"testing"))
        );
        let message = [0x1a, 0x03, 0x08, 0x96, 0x01];
        assert_eq!(
            read_all_fields(&message),
            one_field(3, Value::Bytes(&[0x08, 0x96, 0x01]))
        );
        let minus_two = [
            0x08, 0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01,
        ];
        assert_eq!(
            read_all_fields(&minus_two),
            one_field(1, Value::Varint(u64::MAX - 1))
        );
    }

    #[test]
    fn fixed_width_fields_are_skipped() {
        let message = [0x09, 1, 2, 3, 4, 5, 6, 7, 8, 0x15, 1, 2, 3, 4, 0x18, 7];
        let fields = read_all_fields(&message).unwrap();
        assert_eq!(fields[2].value, Value::Varint(7));
        assert_eq!(
            fields.iter().map(|field| field.number).collect::<Vec<_>>(),
            [1, 2, 3]
        );
    }

    #[test]
    fn varint_above_64_bits_is_malformed() {
        let mut message = [0xff; 11];
        message[0] = 0x08;
        message[10] = 0x01;
        assert_eq!(
            read_all_fields(&message),
            one_field(1, Value::Varint(u64::MAX))
        );
        message[10] = 0x02;
        assert_eq!(read_all_fields(&message), Err(Malformed));
        message[10] = 0x81;
        assert_eq!(read_all_fields(&message), Err(Malformed), "eleven bytes");
        assert_eq!(
            read_all_fields(&[0x08, 0x80, 0x80, 0x00]),
            one_field(1, Value::Varint(0)),
            "padded with zero bytes"
        );
    }

    #[test]
    fn truncated_message_is_malformed() {
        let message = [
            0x08, 0x96, 0x01, 0x12, 0x02, b'a', b'b', 0x09, 1, 2, 3, 4, 5, 6, 7, 8,
        ];
        let ends = [0, 3, 7, 16];
        for length in 0..=message.len() {
            let is_whole = ends.contains(&length);
            assert_eq!(
                read_all_fields(&message[..length]).is_ok(),
                is_whole,
                "{length}"
            );
        }
    }

    #[test]
    fn length_past_the_end_is_malformed() {
        assert_eq!(read_all_fields(&[0x12, 0x03, b'a', b'b']), Err(Malformed));
        let mut huge = vec![0x12];
        huge.extend([0xff; 9]);
        huge.push(0x01);
        assert_eq!(read_all_fields(&huge), Err(Malformed));
    }

    #[test]
    fn field_zero_and_unknown_types_are_malformed() {
        for tag in [0x00, 0x02, 0x0b, 0x0c, 0x0e, 0x0f] {
            assert_eq!(read_all_fields(&[tag, 0x00]), Err(Malformed), "{tag:#x}");
        }
        let tag_past_32_bits = [0x80, 0x80, 0x80, 0x80, 0x10, 0x00];
        assert_eq!(read_all_fields(&tag_past_32_bits), Err(Malformed));
    }
}
