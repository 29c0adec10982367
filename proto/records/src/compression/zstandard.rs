//! Zstandard. A single frame that declares its content size is decompressed in one call; any other
//! input is streamed.

use std::io;

use zstd::zstd_safe::{self, DCtx, DParameter, InBuffer, OutBuffer};

use super::{Compression, check_decompressed_size};
use crate::{Error, Limits};

const LEVEL: i32 = 3;
/// Initial size and minimum growth of an output buffer whose final size is unknown.
const STEP_BYTES: usize = 16 << 10;

pub(super) fn compress(
    context: &mut Option<zstd::bulk::Compressor<'static>>,
    records: &[u8],
    out: &mut Vec<u8>,
) -> io::Result<()> {
    let context = match context {
        Some(context) => context,
        None => context.insert(zstd::bulk::Compressor::new(LEVEL)?),
    };
    out.reserve(zstd_safe::compress_bound(records.len()));
    context.compress_to_buffer(records, out).map(drop)
}

pub(super) fn decompress(
    context: &mut Option<DCtx<'static>>,
    records: &[u8],
    limits: &Limits,
) -> Result<Vec<u8>, Error> {
    let max = limits.decompressed_bytes_max as usize;
    let context = match context {
        Some(context) => context,
        None => context
            .insert(DCtx::try_create().ok_or_else(|| Compression::Zstd.error("out of memory"))?),
    };
    let is_single_frame = zstd_safe::find_frame_compressed_size(records) == Ok(records.len());
    match zstd_safe::get_frame_content_size(records) {
        Ok(Some(size)) if is_single_frame => {
            let size = usize::try_from(size).unwrap_or(usize::MAX);
            check_decompressed_size(size, max)?;
            let mut out = Vec::with_capacity(size);
            context.decompress(&mut out, records).map_err(codec_error)?;
            Ok(out)
        }
        _ => decompress_streaming(context, records, limits),
    }
}

fn decompress_streaming(
    context: &mut DCtx<'static>,
    records: &[u8],
    limits: &Limits,
) -> Result<Vec<u8>, Error> {
    let max = limits.decompressed_bytes_max as usize;
    let mut out = Vec::new();
    let mut input = InBuffer::around(records);
    context.reset(zstd_safe::ResetDirective::SessionAndParameters).map_err(codec_error)?;
    context
        .set_parameter(DParameter::WindowLogMax(limits.zstd_window_log_max))
        .map_err(codec_error)?;
    loop {
        let length = out.len();
        check_decompressed_size(length, max)?;
        // Allow one byte more than the limit, so that output over the limit can be detected.
        let spare_max = max.saturating_add(1).saturating_sub(length);
        out.reserve(length.max(STEP_BYTES).min(spare_max));
        let before = input.pos();
        let mut output = OutBuffer::around_pos(&mut out, length);
        let hint = context.decompress_stream(&mut output, &mut input).map_err(codec_error)?;
        let consumed_all = input.pos() == records.len();
        if hint == 0 && consumed_all {
            check_decompressed_size(out.len(), max)?;
            return Ok(out);
        }
        if input.pos() == before && out.len() == length {
            return Err(Compression::Zstd.error("truncated frame"));
        }
    }
}

fn codec_error(code: zstd_safe::ErrorCode) -> Error {
    Compression::Zstd.error(zstd_safe::get_error_name(code))
}
