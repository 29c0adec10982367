//! Makes writes wait while the disk is full, after the space that was set aside for emergencies has
//! been used up.

use std::time::Duration;

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::time::Instant;

/// How long RocksDB may keep rejecting writes after disk space has been freed. It checks every five
/// seconds, so after this long it will not recover, and must be reopened.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);

/// Free disk space that RocksDB needs to resume after the disk was full. It exceeds the size of its
/// largest memtable.
const RECOVERY_BYTES: u64 = 64 << 20;

const PAUSE: Duration = Duration::from_millis(50);

/// A write that is blocked by a full disk logs a warning after this many retries. Space is normally
/// freed sooner.
const WARN_AFTER_PAUSES: u32 = 40;

/// Whether RocksDB recovers from this disk-full error by itself once space is free. That is the
/// case after a failed write of an SST file, but not of the WAL.
pub fn is_transient(error: &rocksdb::Error) -> bool {
    is_sst_out_of_space(error.as_ref())
}

fn is_sst_out_of_space(text: &str) -> bool {
    text.starts_with("IO error: No space left on device") && text.contains(".sst:")
}

/// Retry state of one write that is waiting for disk space.
#[derive(Default)]
pub struct SpaceWait {
    /// The time at which the disk again had enough free space for RocksDB to recover.
    enough_since: Option<Instant>,
    pauses: u32,
}

impl SpaceWait {
    /// Whether RocksDB may still recover, given the current `free` disk space in bytes.
    pub fn may_recover(&mut self, free: u64) -> bool {
        if free < RECOVERY_BYTES {
            self.enough_since = None;
            return true;
        }
        self.enough_since.get_or_insert_with(Instant::now).elapsed() < RECOVERY_TIMEOUT
    }

    /// Blocks the thread briefly before a write to a full disk is retried. Other Tokio tasks are
    /// first moved to another thread, because the retries may go on for long.
    pub fn pause(&mut self) {
        self.pauses = self.pauses.saturating_add(1);
        if self.pauses == WARN_AFTER_PAUSES {
            tracing::warn!(
                "disk is full and the reserve is exhausted; a write is waiting for space"
            );
        }
        let pause = || std::thread::park_timeout(PAUSE);
        match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
            Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(pause),
            Ok(_) | Err(_) => pause(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_sst_write_without_space_is_transient() {
        let full = "IO error: No space left on device: While appending to file: /data/rows/000008";
        assert!(is_sst_out_of_space(&format!("{full}.sst: No space left on device")));
        assert!(!is_sst_out_of_space(&format!("{full}.log: No space left on device")));
        let failed = "IO error: While fsync: /data/rows/000008.sst: Input/output error";
        assert!(!is_sst_out_of_space(failed));
    }

    #[tokio::test(start_paused = true)]
    async fn recovery_times_out_after_space_is_available() {
        let mut wait = SpaceWait::default();
        assert!(wait.may_recover(0));
        tokio::time::advance(RECOVERY_TIMEOUT * 10).await;
        assert!(wait.may_recover(RECOVERY_BYTES - 1) && wait.may_recover(RECOVERY_BYTES));
        tokio::time::advance(RECOVERY_TIMEOUT).await;
        assert!(!wait.may_recover(RECOVERY_BYTES));
        assert!(
            wait.may_recover(0) && wait.may_recover(RECOVERY_BYTES),
            "a full disk resets the timeout"
        );
    }
}
