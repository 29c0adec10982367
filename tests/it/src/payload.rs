//! Record values derived from their writer and sequence number, so that a reader can verify every
//! byte and a test can find a record on disk.

/// The identity of a test record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordId {
    /// The id of the writer.
    pub writer: u32,
    /// The record's sequence number within its writer, starting at 0.
    pub number: u64,
}

impl RecordId {
    /// Returns the text that is repeated to form the record's value.
    pub fn marker(self) -> String {
        format!("<w{}#{:010}>", self.writer, self.number)
    }

    /// Returns the record's value: `bytes` long, but at least long enough to identify the record.
    pub fn value(self, bytes: usize) -> Vec<u8> {
        let marker = self.marker().into_bytes();
        let length = bytes.max(marker.len());
        marker.iter().copied().cycle().take(length).collect()
    }

    /// Parses a value and verifies every byte of it.
    ///
    /// # Errors
    /// Returns a message if the value has the wrong format or a corrupt byte.
    pub fn from_value(value: &[u8]) -> Result<Self, String> {
        let shown = || String::from_utf8_lossy(&value[..value.len().min(40)]).into_owned();
        let end = value.iter().position(|byte| *byte == b'>');
        let marker = end.and_then(|end| std::str::from_utf8(&value[..end]).ok());
        let parts = marker.and_then(|marker| marker.strip_prefix("<w")?.split_once('#'));
        let (writer, number) =
            parts.ok_or_else(|| format!("not a test record value: {:?}", shown()))?;
        let (Ok(writer), Ok(number)) = (writer.parse(), number.parse()) else {
            return Err(format!("not a test record value: {:?}", shown()));
        };
        let id = Self { writer, number };
        let wrong = value.iter().zip(id.value(value.len())).position(|(got, want)| *got != want);
        match wrong {
            None => Ok(id),
            Some(at) => Err(format!("byte {at} of {} is wrong", id.marker())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::RecordId;

    #[test]
    fn corrupt_byte_is_detected() {
        let id = RecordId { writer: 3, number: 77 };
        let mut value = id.value(500);
        assert_eq!(RecordId::from_value(&value), Ok(id));
        value[400] ^= 1;
        assert_eq!(
            RecordId::from_value(&value).unwrap_err(),
            "byte 400 of <w3#0000000077> is wrong"
        );
        assert!(RecordId::from_value(b"anything").is_err());
    }
}
