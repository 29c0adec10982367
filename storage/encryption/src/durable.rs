//! Writes small secret files so that a crash leaves either the old or the new contents.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::Path;

/// Creates a file that only its owner can read, and syncs it. Fails if it exists.
pub(crate) fn create(path: &Path, contents: &[u8]) -> io::Result<File> {
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    let written = file.write_all(contents).and_then(|()| file.sync_all());
    if let Err(error) = written.and_then(|()| sync_parent(path)) {
        // The write's error is the one to report.
        let _ = fs::remove_file(path);
        return Err(error);
    }
    Ok(file)
}

/// Creates or replaces a file atomically, and keeps the owner and permissions that it had.
pub(crate) fn replace(path: &Path, contents: &[u8]) -> io::Result<()> {
    let temporary = path.with_added_extension("new");
    // A crash may have left the file. If it cannot be removed, creating it fails.
    let _ = fs::remove_file(&temporary);
    let file = create(&temporary, contents)?;
    if let Ok(old) = fs::metadata(path) {
        // Only root can give a file away, and only then would the old owner lose access.
        let _ = fchown(&file, Some(old.uid()), Some(old.gid()));
        file.set_permissions(old.permissions())?;
        file.sync_all()?;
    }
    fs::rename(temporary, path)?;
    sync_parent(path)
}

fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|it| !it.as_os_str().is_empty());
    File::open(parent.unwrap_or(Path::new(".")))?.sync_all()
}
