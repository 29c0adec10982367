//! Converts RocksDB errors to storage errors.

use std::io;

use kontiki_storage::Error;
use kontiki_storage::error::UNREADABLE_ERRNOS;
use rocksdb::ErrorKind;

/// Message fragments of failed reads in RocksDB's `env/io_posix.cc` and `fs_posix.cc`. The C API
/// reports errors only as text.
const READ_ERROR_FRAGMENTS: [&str; 4] = [
    "While pread",
    "While open a file for random read",
    "While reading file sequentially",
    "for sequentially read",
];

pub fn convert(op: &str, error: &rocksdb::Error) -> Error {
    if error.kind() == ErrorKind::Corruption {
        Error::corrupt(format!("the store ({op})"), error.to_string())
    } else if is_failed_read(error.as_ref()) {
        Error::unreadable(format!("the store ({op})"), io::Error::other(error.to_string()))
    } else {
        let full = error.as_ref().contains("No space left on device");
        let kind = if full { io::ErrorKind::StorageFull } else { io::ErrorKind::Other };
        Error::io(op, io::Error::new(kind, error.to_string()))
    }
}

fn is_failed_read(text: &str) -> bool {
    let mut messages = UNREADABLE_ERRNOS.iter().map(|errno| io::Error::from(*errno).to_string());
    // Strip the error number that Rust appends to the C library's message.
    let is_in_text =
        |message: String| message.split(" (os error").next().is_some_and(|it| text.contains(it));
    READ_ERROR_FRAGMENTS.iter().any(|read| text.contains(read)) && messages.any(is_in_text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_file_related_read_errors_count_as_corruption() {
        let read = "IO error: While pread offset 0 len 8: /data/rows/000008.sst";
        let open = "While open a file for random read: /data/rows/000008.sst";
        assert!(is_failed_read(&format!("{read}: Input/output error")));
        assert!(is_failed_read(&format!("{read}: Structure needs cleaning")));
        assert!(is_failed_read(&format!("IO error: {open}: No such file or directory")));
        assert!(!is_failed_read(&format!("IO error: {open}: Too many open files")));
        assert!(!is_failed_read(&format!("{read}: Cannot allocate memory")));
        assert!(!is_failed_read("IO error: While fsync: /data/000008.sst: Input/output error"));
    }
}
