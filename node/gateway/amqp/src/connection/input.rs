//! Reads frames from the socket, with a buffer that shrinks while the connection is idle.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use kontiki_broker::memory::{Memory, Share};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::time::timeout;

use crate::topology::AmqpError;
use crate::wire::frame::{self, Frame, OVERHEAD};

const READ_BYTES_MIN: usize = 512;
const READ_BYTES_MAX: usize = 256 << 10;
/// A read of more than this many bytes gives up its buffer after [`IDLE_TIMEOUT`].
const IDLE_READ_BYTES_MAX: usize = 2 << 10;
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum frame size before `frame_max` is negotiated. A login may carry a long token.
const HANDSHAKE_FRAME_MAX: usize = 16 << 10;

/// Buffered frame reader of one connection.
pub(super) struct Input {
    reader: Box<dyn AsyncRead + Send + Unpin>,
    pub(super) frame_max: usize,
    buffer: Vec<u8>,
    /// Position of the first unconsumed byte in `buffer`.
    start: usize,
    /// Position of the last frame that was returned.
    last: usize,
    /// Size of the next read.
    read_size: usize,
    memory: Arc<Memory>,
    share: Share,
}

impl Input {
    pub(super) fn new(reader: Box<dyn AsyncRead + Send + Unpin>, memory: Arc<Memory>) -> Self {
        let (frame_max, read_size, share) =
            (HANDSHAKE_FRAME_MAX, READ_BYTES_MIN, memory.force_reserve(0));
        Self { reader, frame_max, buffer: Vec::new(), start: 0, last: 0, read_size, memory, share }
    }

    /// Reads the protocol header, the first 8 bytes of the connection.
    pub(super) async fn protocol_header(&mut self) -> io::Result<[u8; 8]> {
        let mut header = [0; 8];
        self.reader.read_exact(&mut header).await?;
        Ok(header)
    }

    /// Returns the next complete frame in the buffer.
    pub(super) fn frame(&mut self) -> Result<Option<Frame<'_>>, AmqpError> {
        let frame = frame::parse(&self.buffer[self.start..], self.frame_max)?;
        self.last = self.start;
        self.start += frame.map_or(0, |frame| frame.payload.len() + OVERHEAD);
        Ok(frame)
    }

    /// Puts the last frame back. The buffer must not have been filled since.
    pub(super) fn unread_frame(&mut self) {
        self.start = self.last;
    }

    /// Discards the buffered bytes.
    pub(super) fn discard(&mut self) {
        self.start = self.buffer.len();
    }

    /// Waits for more bytes. Cancel safe.
    pub(super) async fn fill(&mut self) -> io::Result<()> {
        let read = loop {
            self.resize_buffer();
            let read = self.reader.read_buf(&mut self.buffer);
            if self.read_size <= IDLE_READ_BYTES_MAX {
                break read.await?;
            }
            match timeout(IDLE_TIMEOUT, read).await {
                Ok(read) => break read?,
                Err(_) => self.read_size = READ_BYTES_MIN,
            }
        };
        if read == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.read_size = (read * 2).max(self.read_size / 2).clamp(READ_BYTES_MIN, READ_BYTES_MAX);
        Ok(())
    }

    /// Removes the consumed bytes, and makes room for the next read.
    fn resize_buffer(&mut self) {
        self.buffer.drain(..std::mem::take(&mut self.start));
        let needed = self.buffer.len() + self.read_size;
        if self.buffer.capacity() > needed * 4 {
            self.buffer.shrink_to(needed);
        }
        self.buffer.reserve_exact(self.read_size);
        if self.share.bytes() != self.buffer.capacity() {
            self.share = self.memory.force_reserve_lasting(self.buffer.capacity());
        }
    }
}
