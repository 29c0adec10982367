//! Sends JSON in chunks while it is produced, so that a long response needs little memory.

use std::sync::Arc;

use bytes::Bytes;
use kontiki_broker::memory::Memory;
use kontiki_gateway::http::{Peer, evictable};
use tokio::sync::mpsc;

use crate::response::{ApiError, Result};

/// Minimum size of every chunk but the last.
pub(crate) const CHUNK_BYTES: usize = 256 << 10;

pub(crate) struct Output {
    pub(crate) buffer: String,
    pub(crate) chunks: mpsc::Sender<Bytes>,
    pub(crate) memory: Arc<Memory>,
    pub(crate) peer: Peer,
}

impl Output {
    /// Appends an element or a member, after a comma if it needs one. Lets other tasks run, and
    /// waits if the client reads slowly.
    pub(crate) async fn item(&mut self, text: &str) -> Result<()> {
        if self.buffer.ends_with(|last: char| last != '[' && last != '{') {
            self.buffer.push(',');
        }
        if self.buffer.len() >= CHUNK_BYTES {
            self.flush().await?;
        }
        self.buffer.push_str(text);
        tokio::task::coop::consume_budget().await;
        Ok(())
    }

    pub(crate) async fn flush(&mut self) -> Result<()> {
        let chunk = evictable(std::mem::take(&mut self.buffer).into(), &self.memory, &self.peer);
        self.chunks.send(chunk).await.map_err(|_| ApiError::unavailable("the client has left"))
    }
}
