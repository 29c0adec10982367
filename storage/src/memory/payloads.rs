//! In-memory payload segments.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};

use super::{Device, DeviceStatus, Disk, ReadError, ReadLatency};
use crate::cold::ColdReads;
use crate::error::Error;
use crate::id::{SegmentId, ShardId};
use crate::journaled::{self, AppendedPayload};
use crate::payload::{
    PayloadLocation, PayloadStats, Payloads, PinBarrier, SegmentInfo, SegmentPin,
};
use crate::pins::Pins;

/// Simulated size of both the segment header and each frame header.
const HEADER_BYTES: u64 = 20;

/// Number of cold payloads that one request reads concurrently.
const CONCURRENT_READS: usize = 16;

/// Limits of the in-memory segments.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Options {
    /// Maximum size of a segment in bytes. A larger payload gets its own segment, as on disk.
    pub segment_bytes: u32,
}

impl Default for Options {
    fn default() -> Self {
        Self { segment_bytes: 64 << 20 }
    }
}

#[derive(Debug, Clone)]
struct Frame {
    payload: Bytes,
    crc: u32,
    /// Set if the frame is on a simulated bad sector.
    read_error: Option<ReadError>,
}

#[derive(Debug, Clone)]
struct Segment {
    sealed: bool,
    bytes: u64,
    frames: BTreeMap<u32, Frame>,
}

impl Segment {
    fn new() -> Self {
        Self { sealed: false, bytes: HEADER_BYTES, frames: BTreeMap::new() }
    }
}

/// The part of a simulated disk that stores payloads.
#[derive(Debug, Clone, Default)]
pub(super) struct PayloadsDevice {
    pub(super) status: DeviceStatus,
    segments: BTreeMap<SegmentId, Segment>,
    /// The highest segment id ever used.
    last: SegmentId,
    /// Number of append calls.
    appends: u64,
    /// The appends that are not yet synced, each with its number and the locations of its payloads.
    unsynced: VecDeque<(u64, Vec<PayloadLocation>)>,
    appended_bytes: u64,
    pub(super) latency: ReadLatency,
    pub(super) cold_reads: u64,
    pub(super) blocked: Duration,
}

impl PayloadsDevice {
    pub(super) fn locations(&self) -> Vec<PayloadLocation> {
        let mut all = Vec::new();
        for (segment, frames) in &self.segments {
            all.extend(frames.frames.iter().map(|(offset, frame)| PayloadLocation {
                segment: *segment,
                offset: *offset,
                length: u32::try_from(frame.payload.len()).expect("a payload is below 4 GiB"),
                crc: frame.crc,
            }));
        }
        all
    }

    pub(super) fn unsynced(&self) -> usize {
        self.unsynced.len()
    }

    pub(super) fn crash(&mut self, keep: usize) {
        self.status.reopen();
        self.discard_unsynced(keep);
    }

    fn discard_unsynced(&mut self, keep: usize) {
        while self.unsynced.len() > keep {
            let (_, locations) =
                self.unsynced.pop_back().expect("the loop condition checked the length");
            for at in locations.into_iter().rev() {
                let segment = self.segments.get_mut(&at.segment);
                if let Some(segment) = segment
                    && segment.frames.remove(&at.offset).is_some()
                {
                    segment.bytes = u64::from(at.offset);
                }
            }
        }
        self.unsynced.clear();
    }

    fn open(&mut self, journaled: Vec<AppendedPayload>) -> u64 {
        let (epoch, lost) = self.status.reopen();
        if lost {
            self.discard_unsynced(0);
        }
        for AppendedPayload { location: at, bytes, .. } in journaled {
            let segment = self.segments.entry(at.segment).or_insert_with(Segment::new);
            let end = u64::from(at.offset) + HEADER_BYTES + u64::from(at.length);
            segment.bytes = segment.bytes.max(end);
            segment
                .frames
                .insert(at.offset, Frame { payload: bytes, crc: at.crc, read_error: None });
            // The restored segments are synced.
            self.unsynced.clear();
        }
        self.segments.retain(|_, segment| !segment.frames.is_empty());
        self.appended_bytes = 0;
        self.roll();
        epoch
    }

    fn roll(&mut self) {
        for segment in self.segments.values_mut() {
            segment.sealed = true;
        }
        self.last.0 += 1;
        self.segments.insert(self.last, Segment::new());
    }

    fn active(&mut self) -> &mut Segment {
        self.segments.get_mut(&self.last).expect("the active segment is never removed")
    }

    fn append(&mut self, payload: &Bytes, limit: u32) -> PayloadLocation {
        let size = HEADER_BYTES + payload.len() as u64;
        if self.active().bytes + size > u64::from(limit) {
            self.roll();
        }
        let id = self.last;
        self.appended_bytes += size;
        let segment = self.active();
        let location = PayloadLocation {
            segment: id,
            offset: u32::try_from(segment.bytes).expect("segments are below 4 GiB"),
            length: u32::try_from(payload.len()).expect("a payload is below 4 GiB"),
            crc: crc32c::crc32c(payload),
        };
        segment.bytes += size;
        let frame = Frame { payload: payload.clone(), crc: location.crc, read_error: None };
        segment.frames.insert(location.offset, frame);
        location
    }

    fn read(&self, at: PayloadLocation) -> Result<Bytes, Error> {
        let missing = Error::NoPayload { segment: at.segment, offset: at.offset };
        let Some(segment) = self.segments.get(&at.segment) else { return Err(missing) };
        let what = || format!("payload at offset {} of segment {}", at.offset, at.segment);
        let Some(frame) = segment.frames.get(&at.offset) else {
            // Past the end of the segment, the payload is missing rather than corrupt: it was never
            // written, or was lost in a crash.
            let beyond = u64::from(at.offset) >= segment.bytes;
            let corrupt = || Error::corrupt(what(), "no frame at this offset");
            return Err(if beyond { missing } else { corrupt() });
        };
        if let Some(error) = frame.read_error {
            return Err(error.error(what()));
        }
        if frame.payload.len() as u64 != u64::from(at.length) || frame.crc != at.crc {
            return Err(Error::corrupt(what(), "frame holds a different payload"));
        }
        if crc32c::crc32c(&frame.payload) != at.crc {
            return Err(Error::corrupt(what(), "CRC mismatch"));
        }
        Ok(frame.payload.clone())
    }

    pub(super) fn fail_reads(&mut self, at: PayloadLocation, error: ReadError) -> bool {
        let segment = self.segments.get_mut(&at.segment);
        let Some(frame) = segment.and_then(|segment| segment.frames.get_mut(&at.offset)) else {
            return false;
        };
        frame.read_error = Some(error);
        true
    }

    pub(super) fn corrupt(&mut self, at: PayloadLocation) -> bool {
        let segment = self.segments.get_mut(&at.segment);
        let Some(frame) = segment.and_then(|segment| segment.frames.get_mut(&at.offset)) else {
            return false;
        };
        let mut corrupted = frame.payload.to_vec();
        let middle = corrupted.len() / 2;
        let Some(byte) = corrupted.get_mut(middle) else { return false };
        *byte ^= 1;
        frame.payload = corrupted.into();
        true
    }
}

/// A payload store that keeps its segments on a simulated in-memory disk.
#[derive(Debug)]
pub struct MemoryPayloads {
    disk: Disk,
    epoch: u64,
    options: Options,
    pins: Arc<Pins>,
    cold: ColdReads,
}

impl MemoryPayloads {
    /// Opens the payload store on a simulated disk, restores the journaled payloads, and starts a
    /// new segment. Stores opened earlier on that disk become stale.
    #[must_use]
    pub fn open(disk: &Disk, options: Options) -> Arc<Self> {
        let journaled = journaled::read(&disk.view()).unwrap_or_default();
        let epoch = disk.payloads().open(journaled);
        Arc::new(Self {
            disk: disk.clone(),
            epoch,
            options,
            pins: Arc::default(),
            cold: ColdReads::default(),
        })
    }
}

impl Payloads for MemoryPayloads {
    fn append(&self, shard: ShardId, payloads: &[Bytes]) -> Result<Vec<PayloadLocation>, Error> {
        let _ = shard;
        let mut device = self.disk.payloads();
        device.status.check_writable(self.epoch)?;
        if payloads.is_empty() {
            return Ok(Vec::new());
        }
        device.status.check_space("appending payloads")?;
        let segment_bytes = self.options.segment_bytes;
        let locations: Vec<_> =
            payloads.iter().map(|payload| device.append(payload, segment_bytes)).collect();
        device.appends += 1;
        let append = (device.appends, locations.clone());
        device.unsynced.push_back(append);
        Ok(locations)
    }

    fn sync(&self) -> BoxFuture<'_, Result<(), Error>> {
        // Count the appends before the future runs: a sync covers only those made before it was
        // called.
        let (appends, delay) = {
            let device = self.disk.payloads();
            (device.appends, device.status.fault_settings.delay)
        };
        Box::pin(async move {
            self.disk.payloads().status.check_writable(self.epoch)?;
            if !delay.is_zero() {
                tokio::time::sleep(delay).await;
            }
            self.disk.wait_while_stalled(Device::Payloads).await;
            let mut device = self.disk.payloads();
            if device.status.finish_sync(self.epoch, "payloads")? {
                while device.unsynced.front().is_some_and(|(append, _)| *append <= appends) {
                    device.unsynced.pop_front();
                }
            }
            Ok(())
        })
    }

    fn read(&self, location: PayloadLocation) -> Result<Bytes, Error> {
        let device = &mut *self.disk.payloads();
        device.status.check_epoch(self.epoch)?;
        if device.latency.is_cold(location) && !crate::blocking::is_allowed() {
            device.blocked += device.latency.delay;
        }
        device.read(location)
    }

    fn read_cached(&self, location: PayloadLocation) -> Option<Bytes> {
        let is_cached = !self.disk.payloads().latency.is_cold(location);
        is_cached.then(|| self.read(location).ok())?
    }

    fn load(&self, locations: Vec<PayloadLocation>) -> BoxFuture<'_, Vec<Result<Bytes, Error>>> {
        Box::pin(async move {
            let latency = self.disk.payloads().latency;
            let misses = locations.iter().filter(|at| latency.is_cold(**at)).count();
            for _ in 0..misses.div_ceil(CONCURRENT_READS) {
                tokio::time::sleep(latency.delay).await;
                self.cold.record(latency.delay);
            }
            // Read after the delay, so that a missing pin has an effect.
            let mut device = self.disk.payloads();
            device.cold_reads += misses as u64;
            let read = |at| device.status.check_epoch(self.epoch).and_then(|()| device.read(at));
            locations.into_iter().map(read).collect()
        })
    }

    fn pin(&self) -> SegmentPin {
        self.pins.pin(|| self.disk.payloads().last)
    }

    fn pin_barrier(&self) -> PinBarrier {
        self.pins.barrier()
    }

    fn erase(&self, segment: SegmentId, end: u64, live: &[PayloadLocation]) -> Result<u64, Error> {
        let mut device = self.disk.payloads();
        device.status.check_writable(self.epoch)?;
        device.status.check_space("erasing payloads")?;
        let Some(segment) = device.segments.get_mut(&segment) else { return Ok(0) };
        let mut written = 0;
        segment.frames.retain(|offset, frame| {
            let is_kept = u64::from(*offset) >= end
                || live.binary_search_by_key(offset, |at| at.offset).is_ok();
            written += if is_kept { 0 } else { frame.payload.len() as u64 };
            is_kept
        });
        Ok(written)
    }

    fn segments(&self) -> Vec<SegmentInfo> {
        let device = self.disk.payloads();
        let info = |(id, segment): (&SegmentId, &Segment)| SegmentInfo {
            id: *id,
            sealed: segment.sealed,
            bytes: segment.bytes,
        };
        device.segments.iter().map(info).collect()
    }

    fn remove(&self, segment: SegmentId) -> Result<bool, Error> {
        let removed = self.pins.unless_pinned(segment, || {
            let mut device = self.disk.payloads();
            device.status.check_writable(self.epoch)?;
            if device.segments.get(&segment).is_some_and(|found| found.sealed) {
                device.segments.remove(&segment);
                return Ok(true);
            }
            Ok(false)
        });
        removed.unwrap_or(Ok(false))
    }

    fn poison_reason(&self) -> Option<String> {
        self.disk.payloads().status.poison.clone()
    }

    fn stats(&self) -> PayloadStats {
        let device = self.disk.payloads();
        PayloadStats {
            segments: device.segments.len() as u64,
            disk_bytes: device.segments.values().map(|segment| segment.bytes).sum(),
            appended_bytes: device.appended_bytes,
            syncs: device.status.syncs,
            cold_reads: self.cold.stats(),
            free_bytes: device.status.free_bytes(),
            total_bytes: u64::MAX,
        }
    }
}
