//! The segment file format. Numbers are big-endian.
//!
//! ```text
//! file    [magic 8 = "KONTISEG"][version u32 = 1][segment u64][zero 8][crc u32 of what precedes]
//! frame   [magic u32][length u32][shard u32][payload crc u32][header crc u32][payload]
//! ```
//!
//! All CRCs are CRC32C. The CRC of a frame header also covers the segment id and the offset, which
//! detects a misplaced frame or one left over from another file. Frames follow each other without
//! gaps. The file may end in zeros, which are unused preallocated space.
//!
//! An encrypted directory has files of version 2. Their frames hold a
//! [sealed](PayloadCipher::seal) payload, with its length, and with 0 instead of its CRC, which
//! could reveal a short payload. Its location's offset, length and CRC are the associated data.
//!
//! Changing this format requires a new version, and code that still reads the old one.

use kontiki_encryption::{Key, PayloadCipher};

use crate::id::{SegmentId, ShardId};
use crate::payload::PayloadLocation;

/// Size of the file header, which precedes the first frame.
pub const FILE_HEADER_BYTES: usize = 32;
/// Size of the frame header, which precedes each payload.
pub const FRAME_HEADER_BYTES: usize = 20;

const FILE_MAGIC: &[u8; 8] = b"KONTISEG";
const FRAME_MAGIC: u32 = 0x6b66_7231;

fn version(key: Option<&Key>) -> u32 {
    if key.is_some() { 2 } else { 1 }
}

/// Encodes the header of a segment file. `key` is the directory's, if it is encrypted.
pub fn file_header(segment: SegmentId, key: Option<&Key>) -> [u8; FILE_HEADER_BYTES] {
    let mut header = [0; FILE_HEADER_BYTES];
    header[..8].copy_from_slice(FILE_MAGIC);
    header[8..12].copy_from_slice(&version(key).to_be_bytes());
    header[12..20].copy_from_slice(&segment.0.to_be_bytes());
    let crc = crc32c::crc32c(&header[..28]);
    header[28..].copy_from_slice(&crc.to_be_bytes());
    header
}

fn read_u32(bytes: &[u8], at: usize) -> u32 {
    u32::from_be_bytes(bytes[at..at + 4].try_into().expect("slice is four bytes long"))
}

/// Validates a file header. The error describes the problem.
pub fn check_file_header(
    header: &[u8],
    segment: SegmentId,
    key: Option<&Key>,
) -> Result<(), String> {
    if header.len() < FILE_HEADER_BYTES {
        return Err(format!("file header is truncated to {} bytes", header.len()));
    }
    let header = &header[..FILE_HEADER_BYTES];
    if &header[..8] != FILE_MAGIC {
        return Err("not a segment file".to_owned());
    }
    let (found, expected) = (read_u32(header, 8), version(key));
    if found != expected {
        return Err(format!("segment has version {found}, but this directory uses {expected}"));
    }
    if header != file_header(segment, key) {
        return Err("file header is corrupt or belongs to another segment".to_owned());
    }
    Ok(())
}

/// Encodes the header of a frame.
pub fn frame_header(at: &PayloadLocation, shard: ShardId) -> [u8; FRAME_HEADER_BYTES] {
    let mut header = [0; FRAME_HEADER_BYTES];
    header[..4].copy_from_slice(&FRAME_MAGIC.to_be_bytes());
    header[4..8].copy_from_slice(&at.length.to_be_bytes());
    header[8..12].copy_from_slice(&shard.0.to_be_bytes());
    header[12..16].copy_from_slice(&at.crc.to_be_bytes());
    let crc = header_crc(&header, at.segment, at.offset);
    header[16..].copy_from_slice(&crc.to_be_bytes());
    header
}

fn header_crc(header: &[u8], segment: SegmentId, offset: u32) -> u32 {
    let crc = crc32c::crc32c(&header[..16]);
    let crc = crc32c::crc32c_append(crc, &segment.0.to_be_bytes());
    crc32c::crc32c_append(crc, &offset.to_be_bytes())
}

/// Returns the size of a frame whose payload has `length` bytes.
pub fn frame_bytes(length: usize, is_encrypted: bool) -> u64 {
    let overhead = if is_encrypted { PayloadCipher::OVERHEAD_BYTES } else { 0 };
    (FRAME_HEADER_BYTES + length + overhead) as u64
}

/// Returns the location that the header of an encrypted frame has, and the associated data.
fn sealed_location(at: &PayloadLocation) -> (PayloadLocation, [[u8; 4]; 3]) {
    let length = at.length.saturating_add(PayloadCipher::OVERHEAD_BYTES as u32);
    (
        PayloadLocation { length, crc: 0, ..*at },
        [at.offset, at.length, at.crc].map(u32::to_be_bytes),
    )
}

/// Appends a whole encrypted frame to `out`.
pub fn seal_frame(
    cipher: &PayloadCipher,
    at: &PayloadLocation,
    shard: ShardId,
    payload: &[u8],
    out: &mut Vec<u8>,
) {
    let (stored, associated) = sealed_location(at);
    out.extend(frame_header(&stored, shard));
    cipher.seal(associated.as_flattened(), payload, out);
}

/// Decodes a frame header into the payload's location and shard. Returns `None` if the header is
/// invalid or was written for another segment or offset.
pub fn decode_frame_header(
    header: &[u8],
    segment: SegmentId,
    offset: u32,
) -> Option<(PayloadLocation, ShardId)> {
    let header = header.get(..FRAME_HEADER_BYTES)?;
    let is_valid = read_u32(header, 0) == FRAME_MAGIC
        && read_u32(header, 16) == header_crc(header, segment, offset);
    let at =
        PayloadLocation { segment, offset, length: read_u32(header, 4), crc: read_u32(header, 12) };
    is_valid.then_some((at, ShardId(read_u32(header, 8))))
}

/// Validates a frame against the location that it was read from, and decrypts its payload in place
/// if there is a key. The error describes the problem.
pub fn open_frame(
    frame: &mut [u8],
    at: &PayloadLocation,
    key: Option<&Key>,
) -> Result<(), &'static str> {
    let Some((found, _)) = decode_frame_header(frame, at.segment, at.offset) else {
        return Err("invalid frame header, or no frame at this offset");
    };
    if let Some(key) = key {
        let ((stored, associated), sealed) =
            (sealed_location(at), &mut frame[FRAME_HEADER_BYTES..]);
        let cipher = PayloadCipher::new(key, at.segment.0);
        if found != stored || !cipher.open(associated.as_flattened(), sealed) {
            return Err("decryption failed: the frame is corrupt or holds a different payload");
        }
        return Ok(());
    }
    if found != *at {
        return Err("frame holds a different payload");
    }
    if crc32c::crc32c(&frame[FRAME_HEADER_BYTES..]) != at.crc {
        return Err("CRC mismatch");
    }
    Ok(())
}
