//! Response frames: size, correlation ID and body. Record batches are included without a copy.

use std::collections::VecDeque;
use std::io::IoSlice;
use std::sync::Arc;

use bytes::{Buf, BufMut as _, Bytes, BytesMut};
use kontiki_broker::memory::{Memory, Purpose, Share};

/// Minimum size of a buffer that is added to a response without copying. For smaller ones, a copy
/// is cheaper.
const SHARED_BYTES_MIN: usize = 4 << 10;
/// Length of the size prefix.
const SIZE_BYTES: usize = 4;
/// Size from which a response counts toward the memory budget.
pub(crate) const RESERVED_BYTES_MIN: usize = 64 << 10;

/// Writes an unsigned varint.
pub(crate) fn put_varint(to: &mut BytesMut, mut number: u32) {
    while number >= 0x80 {
        to.put_u8((number & 0x7f) as u8 | 0x80);
        number >>= 7;
    }
    to.put_u8(number as u8);
}

/// A response frame under construction.
#[derive(Debug)]
pub(crate) struct Frame {
    parts: VecDeque<Bytes>,
    tail: BytesMut,
}

impl Frame {
    /// Starts the response for `correlation_id`. Header version 1 adds an empty set of tagged
    /// fields.
    pub(crate) fn new(correlation_id: i32, header_version: i16) -> Self {
        let mut tail = BytesMut::with_capacity(256);
        tail.put_u32(0);
        tail.put_i32(correlation_id);
        if header_version >= 1 {
            tail.put_u8(0);
        }
        Self { parts: VecDeque::new(), tail }
    }

    /// Returns the buffer to which fields are appended.
    pub(crate) fn fields(&mut self) -> &mut BytesMut {
        &mut self.tail
    }

    /// Appends `bytes`, without a copy unless they are small.
    pub(crate) fn put_shared(&mut self, bytes: Bytes) {
        if bytes.len() < SHARED_BYTES_MIN {
            self.tail.extend_from_slice(&bytes);
            return;
        }
        self.parts.push_back(self.tail.split().freeze());
        self.parts.push_back(bytes);
    }

    /// Fills in the size prefix and returns the complete frame.
    pub(crate) fn finish(mut self) -> EncodedResponse {
        let before: usize = self.parts.iter().map(Bytes::len).sum();
        let bytes = before + self.tail.len();
        let size =
            u32::try_from(bytes - SIZE_BYTES).expect("the response size is limited").to_be_bytes();
        match self.parts.front_mut() {
            None => self.tail[..SIZE_BYTES].copy_from_slice(&size),
            Some(first) => {
                first.advance(SIZE_BYTES);
                self.parts.push_front(Bytes::copy_from_slice(&size));
            }
        }
        self.parts.push_back(self.tail.freeze());
        EncodedResponse { parts: self.parts, bytes, shares: Vec::new() }
    }
}

/// One or more complete response frames.
#[derive(Debug, Default)]
pub(crate) struct EncodedResponse {
    parts: VecDeque<Bytes>,
    bytes: usize,
    shares: Vec<Share>,
}

impl EncodedResponse {
    /// Creates a frame with a size prefix but no header. SASL tokens are sent this way if the
    /// client used `SaslHandshake` v0.
    pub(crate) fn raw(bytes: &[u8]) -> Self {
        let mut frame = Frame { parts: VecDeque::new(), tail: BytesMut::new() };
        frame.tail.put_u32(0);
        frame.tail.extend_from_slice(bytes);
        frame.finish()
    }

    /// Counts a large response toward the memory budget until it is dropped. If the budget is full,
    /// responses that their clients have stopped reading are aborted.
    pub(crate) fn reserved_in(mut self, memory: Option<&Arc<Memory>>) -> Self {
        if let Some(memory) = memory.filter(|_| self.bytes >= RESERVED_BYTES_MIN) {
            let share = memory.try_reserve(self.bytes, Purpose::Read);
            self.shares.push(share.unwrap_or_else(|| memory.force_reserve(self.bytes)));
        }
        self
    }

    /// Appends another response.
    pub(crate) fn append(&mut self, mut other: Self) {
        self.parts.append(&mut other.parts);
        self.bytes += other.bytes;
        self.shares.append(&mut other.shares);
    }
}

impl Buf for EncodedResponse {
    fn remaining(&self) -> usize {
        self.bytes
    }

    fn chunk(&self) -> &[u8] {
        self.parts.iter().find(|part| !part.is_empty()).map_or(&[], |part| part)
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        let parts = self.parts.iter().filter(|part| !part.is_empty());
        let filled = slices.iter_mut().zip(parts).map(|(slice, part)| *slice = IoSlice::new(part));
        filled.count()
    }

    fn advance(&mut self, mut count: usize) {
        self.bytes -= count;
        while let Some(first) = self.parts.front_mut() {
            if count < first.len() {
                first.advance(count);
                return;
            }
            count -= first.len();
            self.parts.pop_front();
        }
        assert!(count == 0, "cannot advance past the end of the buffer");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(mut outgoing: EncodedResponse) -> Bytes {
        outgoing.copy_to_bytes(outgoing.remaining())
    }

    #[test]
    fn a_large_response_counts_toward_the_budget_until_it_is_dropped() {
        let memory = Memory::new(kontiki_broker::options::MemoryOptions::default());
        let mut outgoing = EncodedResponse::default();
        for bytes in [100, 1 << 20] {
            let response = EncodedResponse::raw(&vec![0; bytes - SIZE_BYTES]);
            outgoing.append(response.reserved_in(Some(&memory)));
        }
        assert_eq!(memory.used(), 1 << 20);
        drop(outgoing);
        assert_eq!(memory.used(), 0);
    }

    #[test]
    fn a_frame_starts_with_its_size() {
        let mut frame = Frame::new(7, 1);
        frame.fields().put_u8(9);
        assert_eq!(all(frame.finish())[..], [0, 0, 0, 6, 0, 0, 0, 7, 0, 9]);
        assert_eq!(all(EncodedResponse::raw(b"ab"))[..], [0, 0, 0, 2, b'a', b'b']);
    }

    #[test]
    fn large_buffers_are_not_copied() {
        let large = Bytes::from(vec![5; SHARED_BYTES_MIN]);
        let mut frame = Frame::new(1, 0);
        frame.put_shared(large.clone());
        frame.put_shared(Bytes::from_static(b"small"));
        frame.fields().put_u8(1);
        let mut outgoing = frame.finish();
        assert!(outgoing.parts.iter().any(|part| part.as_ptr() == large.as_ptr()), "not copied");
        let mut slices = [IoSlice::new(&[]); 8];
        assert_eq!(outgoing.chunks_vectored(&mut slices), 4);
        let size = SHARED_BYTES_MIN + 4 + 5 + 1;
        assert_eq!(outgoing.get_u32() as usize, size);
        outgoing.append(EncodedResponse::raw(b"next"));
        let bytes = all(outgoing);
        assert_eq!(bytes.len(), size + 8);
        assert_eq!(bytes[4..5], [5]);
        assert_eq!(bytes[bytes.len() - 14..][..6], *b"small\x01");
    }
}
