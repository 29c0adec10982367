//! Converts RocksDB's errors to those of the storage engine.

use std::io;

use kontiki_storage::Error;
use rocksdb::ErrorKind;

pub fn convert(op: &str, error: &rocksdb::Error) -> Error {
    if error.kind() == ErrorKind::Corruption {
        Error::corrupt(format!("the store ({op})"), error.to_string())
    } else {
        let full = error.as_ref().contains("No space left on device");
        let kind = if full { io::ErrorKind::StorageFull } else { io::ErrorKind::Other };
        Error::io(op, io::Error::new(kind, error.to_string()))
    }
}
