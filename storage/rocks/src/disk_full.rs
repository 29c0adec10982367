//! Blocks writes while the disk is full and no reserved space is left to free.

use std::time::Duration;

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::time::Instant;

/// RocksDB checks for free space every five seconds. If it still rejects writes after having enough
/// space for this long, it won't recover by itself and the store must be reopened.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);

/// Free space that RocksDB needs to recover: more than its largest write buffer.
const RECOVERY_BYTES: u64 = 64 << 20;

const PAUSE: Duration = Duration::from_millis(50);

/// Number of pauses after which a write blocked by a full disk is logged. Normally reserved disk
/// space is freed within a second.
const WARN_AFTER_PAUSES: u32 = 40;

/// Whether RocksDB recovers from this error once space is free. It does if only an SST file could
/// not be written, as the rows are still in the WAL. It doesn't if a WAL write failed.
pub fn is_transient(error: &rocksdb::Error) -> bool {
    is_sst_out_of_space(error.as_ref())
}

fn is_sst_out_of_space(text: &str) -> bool {
    text.starts_with("IO error: No space left on device") && text.contains(".sst:")
}

/// Retry state of one write that is waiting for disk space.
#[derive(Default)]
pub struct SpaceWait {
    /// Time since which the disk has had enough free space.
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

    /// Sleeps briefly. This blocks the thread, like a RocksDB write stall. The whole wait can be
    /// long, so other Tokio tasks are moved to another thread first.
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
