//! Tests of restoring the WAL from an intact or torn journal.

use super::*;

const NUMBER: u64 = 7;

/// A WAL file and its journal of twelve blocks.
struct JournalFixture {
    dir: tempfile::TempDir,
    journal: Journal,
    content: Vec<u8>,
}

impl JournalFixture {
    fn new() -> Self {
        Self::with((0..100_000u32).map(|n| (n % 251) as u8).collect())
    }

    fn with(content: Vec<u8>) -> Self {
        let dir = tempfile::tempdir().unwrap();
        fs::write(log_path(dir.path(), NUMBER), &content).unwrap();
        Self { journal: Journal::create(dir.path(), 12 * BLOCK).unwrap(), dir, content }
    }

    fn log(&self) -> PathBuf {
        log_path(self.dir.path(), NUMBER)
    }

    fn copy(&mut self, bytes: std::ops::Range<usize>) {
        let from = Position { file: NUMBER, offset: bytes.start as u64 };
        self.journal.copy(&File::open(self.log()).unwrap(), from, bytes.len()).unwrap();
    }

    fn stored(&self) -> Vec<u8> {
        fs::read(self.dir.path().join(FILE)).unwrap()
    }

    fn restore(&self) -> Result<(), Error> {
        restore(self.dir.path(), &read(self.dir.path(), false)?)
    }

    /// Truncates the WAL to `left` bytes, restores it from the journal and returns its new length.
    fn restored(&self, left: usize) -> Result<usize, Error> {
        fs::write(self.log(), &self.content[..left]).unwrap();
        self.restore()?;
        let log = fs::read(self.log()).unwrap();
        assert!(self.content.starts_with(&log), "restored bytes differ from the original");
        Ok(log.len())
    }
}

#[test]
fn the_bytes_of_a_frame_are_frozen() {
    let mut fixture = JournalFixture::new();
    fixture.journal.lap = 9;
    fixture.copy(2..5);
    let body = b"\x03\0\0\0\x09\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x02\x03\x04";
    assert_eq!(fixture.stored()[..35], [&crc32c::crc32c(body).to_le_bytes()[..], body].concat());
}

#[test]
fn a_frame_is_padded_with_zeros_after_a_longer_one() {
    let mut fixture = JournalFixture::new();
    fixture.copy(0..5_000);
    fixture.copy(5_000..5_010);
    assert!(fixture.stored()[2 * BLOCK + HEADER + 10..].iter().all(|byte| *byte == 0));
}

#[test]
fn the_journal_fills_completely_and_never_grows() {
    let mut fixture = JournalFixture::new();
    let mut end = 10;
    for blocks in [8, 4] {
        let available = fixture.journal.available();
        assert_eq!(available, blocks * BLOCK - HEADER);
        fixture.copy(end..end + available);
        end += available;
    }
    assert_eq!((fixture.journal.available(), fixture.stored().len()), (0, 13 * BLOCK));
    assert_eq!(fixture.restored(10).unwrap(), end);
}

#[test]
fn a_torn_frame_does_not_affect_earlier_frames() {
    for at in (BLOCK..BLOCK + HEADER + 1).chain([2 * BLOCK]) {
        let mut fixture = JournalFixture::new();
        fixture.copy(10..100);
        fixture.copy(100..6_000);
        fixture.journal.file.write_all_at(&[!fixture.stored()[at]], at as u64).unwrap();
        assert_eq!(fixture.restored(10).unwrap(), 100, "byte {at}");
    }
}

#[test]
fn frames_of_an_earlier_lap_are_ignored() {
    let mut fixture = JournalFixture::new();
    fixture.copy(0..10);
    fixture.copy(10..20);
    fixture.journal.rewind();
    fixture.copy(50..60);
    assert_eq!(fixture.restored(50).unwrap(), 60);
}

#[test]
fn client_data_that_looks_like_a_frame_is_ignored() {
    let mut other = JournalFixture::new();
    other.journal.rewind();
    other.copy(0..10);
    let mut fixture = JournalFixture::with([&[1; BLOCK - HEADER][..], &other.stored()].concat());
    fixture.copy(0..5_000);
    fixture.journal.rewind();
    fixture.copy(5_000..5_010);
    assert!(Frame::read(&fixture.stored()[BLOCK..]).is_some(), "frame-like data must follow");
    assert_eq!(fixture.restored(5_000).unwrap(), 5_010);
}

#[test]
fn restore_leaves_a_longer_or_deleted_wal_unchanged() {
    assert_eq!(JournalFixture::new().restored(5).unwrap(), 5, "an empty journal");
    let mut fixture = JournalFixture::new();
    fixture.copy(10..100);
    assert_eq!(fixture.restored(500).unwrap(), 500);

    let mut fixture = JournalFixture::new();
    fixture.copy(10..100);
    fs::remove_file(fixture.log()).unwrap();
    assert!(fixture.restore().unwrap_err().is_corrupt(), "the newest WAL file must exist");
    fs::write(log_path(fixture.dir.path(), NUMBER + 1), "").unwrap();
    fixture.restore().unwrap();
    assert!(!fixture.log().exists());
}

#[test]
fn a_log_that_ends_before_the_copies_is_corrupt() {
    let mut fixture = JournalFixture::new();
    fixture.copy(10..100);
    assert!(fixture.restored(9).unwrap_err().is_corrupt());
    assert!(fixture.restore().unwrap_err().is_corrupt(), "second restore must fail too");
}

#[test]
fn a_bad_frame_before_an_intact_one_is_corruption_without_sync_markers() {
    for at in (0..HEADER + 2).flat_map(|at| [at, BLOCK + at]) {
        let mut fixture = JournalFixture::new();
        for start in [10, 20, 30] {
            fixture.copy(start..start + 10);
        }
        fixture.journal.file.write_all_at(&[fixture.stored()[at] ^ 1], at as u64).unwrap();
        assert!(fixture.restored(10).unwrap_err().is_corrupt(), "byte {at}");
        assert_eq!(fixture.restored(40).unwrap(), 40, "byte {at}: the WAL is complete");
    }
}

#[test]
fn a_torn_first_frame_before_frames_of_an_earlier_lap_is_not_corruption() {
    for written_sector in 0..BLOCK / 512 {
        let mut fixture = JournalFixture::new();
        fixture.copy(0..4_000);
        fixture.copy(4_000..4_010);
        let mut torn = fixture.stored();
        fixture.journal.rewind();
        fixture.copy(5_000..9_000);
        let sector = written_sector * 512..(written_sector + 1) * 512;
        torn[sector.clone()].copy_from_slice(&fixture.stored()[sector]);
        fs::write(fixture.dir.path().join(FILE), torn).unwrap();
        assert_eq!(fixture.restored(5_000).unwrap(), 5_000);
    }
}
