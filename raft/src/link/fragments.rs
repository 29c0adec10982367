//! Splits large frames, so that the entries of other shards can be sent between their fragments.
//!
//! The body and the payloads of a frame are sent as one byte sequence. The frame itself follows,
//! with their lengths instead of their bytes.

use std::collections::{BTreeMap, VecDeque};

use bytes::{Bytes, BytesMut};
use kontiki_proto::node::{Frame, FrameKind};

/// The bytes of a split frame that are not sent yet.
#[derive(Default)]
pub(super) struct Unsent {
    parts: VecDeque<Bytes>,
    bytes: usize,
}

impl Unsent {
    /// Takes the body and the payloads out of `frame`, without copying them.
    pub(super) fn take(frame: &mut Frame) -> Self {
        let mut parts = VecDeque::from(std::mem::take(&mut frame.payloads));
        parts.push_front(std::mem::take(&mut frame.body));
        frame.part_lengths = parts.iter().map(|part| part.len() as u64).collect();
        Self { bytes: parts.iter().map(Bytes::len).sum(), parts }
    }

    /// Returns the next fragment of `frame`, of at most `room` bytes; `None` after the last.
    pub(super) fn next(&mut self, frame: &Frame, mut room: usize) -> Option<Frame> {
        if self.bytes == 0 {
            return None;
        }
        let (sequence, mut payloads) = (self.bytes as u64, Vec::new());
        while let Some(part) = self.parts.front_mut().filter(|_| room > 0) {
            let slice = part.split_to(part.len().min(room));
            room -= slice.len();
            self.bytes -= slice.len();
            payloads.push(slice);
            if part.is_empty() {
                self.parts.pop_front();
            }
        }
        let (kind, &Frame { shard, from, session, .. }) = (FrameKind::Fragment as i32, frame);
        Some(Frame { kind, shard, from, session, sequence, payloads, ..Frame::default() })
    }
}

/// The fragments that one connection has delivered, of at most one frame per shard.
pub(super) struct Reassembly {
    bytes_max: usize,
    /// By shard: the frame's session and bytes.
    partial: BTreeMap<u32, (u64, BytesMut)>,
}

impl Reassembly {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { bytes_max, partial: BTreeMap::new() }
    }

    /// Stores a fragment. Any other frame gets back its bytes if it was split, and discards
    /// fragments that the sender has abandoned.
    pub(super) fn accept(&mut self, frame: &mut Frame) -> Result<(), &'static str> {
        // A request for a receipt belongs to no shard, and arrives between fragments.
        if frame.kind == FrameKind::Clock as i32 {
            return Ok(());
        }
        let partial = self.partial.remove(&frame.shard).filter(|it| it.0 == frame.session);
        let mut buffer = partial.unwrap_or_default().1;
        if frame.kind == FrameKind::Fragment as i32 {
            let remaining = usize::try_from(frame.sequence).unwrap_or(usize::MAX);
            if buffer.len().saturating_add(remaining) > self.bytes_max {
                return Err("frame exceeds raft.link_message_bytes_max");
            }
            buffer.reserve(remaining);
            frame.payloads.iter().for_each(|slice| buffer.extend_from_slice(slice));
            self.partial.insert(frame.shard, (frame.session, buffer));
        } else if !frame.part_lengths.is_empty() {
            let lengths = std::mem::take(&mut frame.part_lengths);
            if lengths.iter().copied().fold(0, u64::saturating_add) != buffer.len() as u64 {
                return Err("fragments of the frame are missing");
            }
            let mut bytes = buffer.freeze();
            let mut parts = lengths.into_iter().map(|length| bytes.split_to(length as usize));
            frame.body = parts.next().unwrap_or_default();
            frame.payloads = parts.collect();
        }
        Ok(())
    }
}
