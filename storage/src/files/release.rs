//! Frees the disk space of removed segments in small steps.
//!
//! A file system that discards freed blocks can delay every sync on its disk while it frees a
//! file: about 40 ms for 64 MiB. Retention and deleted topics remove many segments at once. A
//! removed segment's file is therefore kept open, and a thread truncates it piece by piece.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, SyncSender};
use std::time::Duration;

use tokio::time::Instant;

use super::system::File;

/// Bytes freed in one step.
pub const STEP_BYTES: u64 = 2 << 20;
/// Maximum number of files that wait or are being truncated.
const FILES_MAX: usize = 16;
/// The pause after a step, as a multiple of the step's duration.
const PAUSE_FACTOR: u32 = 4;
/// Limits the pause, so that a slow disk still frees space faster than it is filled.
const PAUSE_MAX: Duration = Duration::from_millis(10);
/// With less usable disk space than this, the space of a removed segment is freed at once.
const USABLE_BYTES_MIN: u64 = 2 << 30;

/// Whether removals may wait. If writes outpace them, unused segments accumulate until this is
/// false, which must happen well before the disk counts as low.
pub fn has_room(usable_bytes: u64, total_bytes: u64) -> bool {
    usable_bytes >= USABLE_BYTES_MIN.max(total_bytes / 4)
}

/// The handle of the thread that truncates removed files. The thread exits after it is dropped.
/// The default has no thread, and truncates without pauses.
#[derive(Debug, Default)]
pub struct Releaser {
    files: Option<SyncSender<Arc<dyn File>>>,
    pending: Arc<AtomicUsize>,
}

impl Releaser {
    pub fn start() -> std::io::Result<Self> {
        let (files, receiver) = mpsc::sync_channel::<Arc<dyn File>>(FILES_MAX);
        let pending = Arc::new(AtomicUsize::new(0));
        let left = Arc::clone(&pending);
        std::thread::Builder::new().name("segment-release".to_owned()).spawn(move || {
            for file in receiver {
                // After an error, closing the file frees the rest at once.
                let _ = truncate_in_steps(&*file, pause);
                drop(file);
                left.fetch_sub(1, Ordering::Relaxed);
            }
        })?;
        Ok(Self { files: Some(files), pending })
    }

    /// Whether further removals should wait.
    pub fn is_full(&self) -> bool {
        self.pending.load(Ordering::Relaxed) >= FILES_MAX
    }

    /// Frees the space of a file that has been unlinked.
    pub fn release(&self, file: Arc<dyn File>) {
        let Some(files) = &self.files else { return drop(truncate_in_steps(&*file, |_| {})) };
        self.pending.fetch_add(1, Ordering::Relaxed);
        if files.try_send(file).is_err() {
            self.pending.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "sleeps on its own thread")]
fn pause(step: Duration) {
    std::thread::sleep(PAUSE_MAX.min(step * PAUSE_FACTOR));
}

fn truncate_in_steps(file: &dyn File, pause: fn(Duration)) -> std::io::Result<()> {
    let status = file.status()?;
    // Another link, such as that of a copy made with `cp -l`, must keep the contents.
    if status.links > 0 {
        return Ok(());
    }
    let mut length = status.length;
    while length > 0 {
        length = length.saturating_sub(STEP_BYTES);
        let started = Instant::now();
        file.truncate(length)?;
        pause(started.elapsed());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removals_wait_only_while_a_quarter_of_the_disk_is_free() {
        let gib = [(250, 1_000), (249, 1_000), (2, 4), (1, 4)];
        let room = gib.map(|(usable, total)| has_room(usable << 30, total << 30));
        assert_eq!(room, [true, false, true, false]);
    }

    #[test]
    fn a_file_is_truncated_only_after_its_last_link_is_removed() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("segment");
        let file = std::fs::File::create(&path).unwrap();
        file.set_len(STEP_BYTES * 2 + 1).unwrap();
        truncate_in_steps(&file, pause).unwrap();
        assert_eq!(file.metadata().unwrap().len(), STEP_BYTES * 2 + 1);
        std::fs::remove_file(&path).unwrap();
        truncate_in_steps(&file, pause).unwrap();
        assert_eq!(file.metadata().unwrap().len(), 0);
    }
}
