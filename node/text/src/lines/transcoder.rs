//! Adapts a decoder of `encoding_rs` to [`Read`].
//!
//! The published adapters do not fit: `encoding_rs_io` replaces malformed input, and
//! `encoding_rs_rw` holds back a short line until more input arrives.

use std::io::{self, BufRead, BufReader, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding};

/// Converts `source`, which has no byte-order mark, to UTF-8. Malformed input causes an error of
/// the kind [`io::ErrorKind::InvalidData`], after all the text before it has been read.
pub(super) fn transcode<R: BufRead>(source: R, encoding: &'static Encoding) -> impl BufRead {
    let decoder = encoding.new_decoder_without_bom_handling();
    // The buffer also ensures that the decoder always has room for a whole character.
    BufReader::new(Transcoder { source, decoder, state: State::Open })
}

struct Transcoder<R> {
    source: R,
    decoder: Decoder,
    state: State,
}

#[derive(Clone, Copy)]
enum State {
    Open,
    Ended,
    Malformed,
}

impl<R: BufRead> Read for Transcoder<R> {
    fn read(&mut self, output: &mut [u8]) -> io::Result<usize> {
        loop {
            let input = match self.state {
                State::Open => self.source.fill_buf()?,
                State::Ended => return Ok(0),
                State::Malformed => return Err(io::ErrorKind::InvalidData.into()),
            };
            let is_last = input.is_empty();
            let (result, read, written) =
                self.decoder.decode_to_utf8_without_replacement(input, output, is_last);
            self.source.consume(read);
            self.state = match result {
                DecoderResult::Malformed(..) => State::Malformed,
                DecoderResult::InputEmpty if is_last => State::Ended,
                DecoderResult::InputEmpty | DecoderResult::OutputFull => State::Open,
            };
            if written > 0 {
                return Ok(written);
            }
        }
    }
}
