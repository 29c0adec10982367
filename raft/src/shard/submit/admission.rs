//! Admits commands within the node's limits on memory and disk space.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use kontiki_storage::id::NodeId;

use crate::error::ProposeError;

/// The node-wide limits on memory and disk space that decide whether a new command is accepted.
#[derive(Debug)]
pub(crate) struct Admission {
    node: NodeId,
    pending_bytes: AtomicUsize,
    pending_bytes_max: usize,
    command_bytes_max: usize,
    /// Free bytes on the disk at the last check.
    free_bytes: AtomicU64,
    /// Free bytes on the disk of the key-value store. Payload files may be on another disk.
    rows_free_bytes: AtomicU64,
    free_bytes_min: u64,
    /// Minimum free disk space, in bytes, for accepting a command without payloads, such as one
    /// that frees space.
    free_bytes_small_min: u64,
    stopping: AtomicBool,
}

impl Admission {
    pub(crate) fn new(node: NodeId, options: &crate::Options) -> Arc<Self> {
        Arc::new(Self {
            node,
            pending_bytes: AtomicUsize::new(0),
            pending_bytes_max: options.proposals_bytes_max,
            command_bytes_max: options.link_message_bytes_max.saturating_sub(1 << 20),
            free_bytes: AtomicU64::new(u64::MAX),
            rows_free_bytes: AtomicU64::new(u64::MAX),
            free_bytes_min: options.free_bytes_propose_min,
            free_bytes_small_min: options.free_bytes_rows_min(),
            stopping: AtomicBool::new(false),
        })
    }

    pub(crate) fn stop(&self) {
        self.stopping.store(true, Ordering::Release);
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    pub(crate) fn set_free_bytes(&self, free: u64) {
        self.free_bytes.store(free, Ordering::Relaxed);
    }

    pub(crate) fn free_bytes(&self) -> u64 {
        self.free_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn set_rows_free_bytes(&self, free: u64) {
        self.rows_free_bytes.store(free, Ordering::Relaxed);
    }

    pub(crate) fn rows_free_bytes(&self) -> u64 {
        self.rows_free_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn pending_bytes(&self) -> usize {
        self.pending_bytes.load(Ordering::Relaxed)
    }

    pub(super) fn admit(&self, size: usize, has_payloads: bool) -> Result<(), ProposeError> {
        if self.is_stopping() {
            return Err(ProposeError::Stopping);
        }
        if size > self.command_bytes_max {
            return Err(ProposeError::TooLarge { size, limit: self.command_bytes_max });
        }
        self.check_disk(has_payloads)?;
        let before = self.pending_bytes.fetch_add(size, Ordering::AcqRel);
        if before > 0 && before + size > self.pending_bytes_max {
            self.pending_bytes.fetch_sub(size, Ordering::AcqRel);
            let limit = self.pending_bytes_max;
            return Err(ProposeError::Overloaded { pending: before, limit });
        }
        Ok(())
    }

    /// Checks that the disk has enough free space for a command with or without payloads.
    pub(super) fn check_disk(&self, has_payloads: bool) -> Result<(), ProposeError> {
        let (free, limit) = if has_payloads {
            (self.free_bytes(), self.free_bytes_min)
        } else {
            (self.rows_free_bytes(), self.free_bytes_small_min)
        };
        let node = self.node;
        if free < limit { Err(ProposeError::DiskFull { node, free, limit }) } else { Ok(()) }
    }

    pub(super) fn release(&self, size: usize) {
        self.pending_bytes.fetch_sub(size, Ordering::AcqRel);
    }
}
