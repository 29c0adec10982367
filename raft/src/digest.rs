//! Digests of entries and replies, used to compare replicas. They exclude payload locations, which
//! differ between nodes.

use crate::codec;
use crate::types::{Entry, EntryPayload, Payload, Replies};

/// FNV-1a, 64 bits.
pub(crate) struct Digest(u64);

impl Digest {
    pub(crate) fn new() -> Self {
        Self(0xcbf2_9ce4_8422_2325)
    }

    /// Hashes bytes with a length prefix, so that field boundaries affect the digest.
    pub(crate) fn add(&mut self, bytes: &[u8]) {
        self.word(bytes.len() as u64);
        self.word(crc32c::crc32c(bytes).into());
        // Also hash the first 64 bytes directly, because a 32-bit CRC alone collides too easily.
        for byte in bytes.iter().take(64) {
            self.byte(*byte);
        }
    }

    pub(crate) fn word(&mut self, word: u64) {
        word.to_be_bytes().into_iter().for_each(|byte| self.byte(byte));
    }

    fn byte(&mut self, byte: u8) {
        self.0 = (self.0 ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
    }

    pub(crate) fn finish(&self) -> u64 {
        self.0
    }
}

/// Returns the digest of an entry's content, excluding its index and term.
pub(crate) fn entry(entry: &Entry) -> u64 {
    let mut digest = Digest::new();
    match &entry.payload {
        EntryPayload::Blank => digest.word(0),
        EntryPayload::Normal(proposal) => {
            digest.word(1);
            digest.word(proposal.time_ms.cast_unsigned());
            for command in &proposal.commands {
                digest.add(&command.bytes);
                digest.word(command.payloads.len() as u64);
                command.payloads.iter().for_each(|payload| add_payload(&mut digest, payload));
            }
        }
        EntryPayload::Membership(_) => {
            digest.word(2);
            digest.add(&codec::encode_row(entry));
        }
    }
    digest.finish()
}

fn add_payload(digest: &mut Digest, payload: &Payload) {
    let (length, crc) = match (&payload.location, &payload.bytes) {
        (Some(location), _) => (u64::from(location.length), location.crc),
        (None, Some(bytes)) => (bytes.len() as u64, crc32c::crc32c(bytes)),
        (None, None) => unreachable!("a payload is in memory or has a location"),
    };
    digest.word(length);
    digest.word(crc.into());
}

/// Returns a hash of the state machine's replies to the commands in one log entry.
pub(crate) fn replies(replies: &Replies) -> u64 {
    let mut digest = Digest::new();
    replies.0.iter().for_each(|reply| digest.add(reply));
    digest.finish()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use kontiki_storage::id::SegmentId;
    use kontiki_storage::payload::PayloadLocation;

    use super::*;
    use crate::types::{Command, Proposal, log_id};

    fn digest_of(payload: Payload, time_ms: i64) -> u64 {
        let command = Command { bytes: Bytes::from_static(b"c"), payloads: vec![payload] };
        let proposal = Proposal { time_ms, commands: vec![command] };
        entry(&Entry { log_id: log_id(1, 2), payload: EntryPayload::Normal(proposal) })
    }

    #[test]
    fn digest_depends_on_payload_content_not_location() {
        let bytes = Bytes::from_static(b"payload");
        let crc = crc32c::crc32c(&bytes);
        let location = PayloadLocation { segment: SegmentId(7), offset: 9, length: 7, crc };
        let stored = Payload { bytes: None, location: Some(location) };
        let inline = digest_of(Payload::in_memory(bytes), 5);
        assert_eq!(inline, digest_of(stored, 5));
        assert_ne!(inline, digest_of(Payload::in_memory(Bytes::from_static(b"Payload")), 5));
        assert_ne!(inline, digest_of(Payload::in_memory(Bytes::from_static(b"payload")), 6));
    }
}
