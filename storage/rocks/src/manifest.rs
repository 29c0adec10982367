//! Makes RocksDB start a new MANIFEST. The old one lists the first and last key of every SST file
//! since the store was opened, even if those rows were deleted.

use std::ffi::{CStr, c_char, c_int, c_void};
use std::ptr;

use kontiki_storage::{Family, WriteBatch};
use rocksdb::{AsRawPtr as _, DB};

use crate::engine::Store;

const LIMITS: [&CStr; 2] = [c"max_manifest_file_size", c"max_manifest_space_amp_pct"];
/// With these limits, every change starts a new MANIFEST.
const LOWEST: [&CStr; 2] = [c"1", c"0"];
/// RocksDB's defaults.
const DEFAULTS: [&CStr; 2] = [c"1073741824", c"500"];

/// A key that no row has: all are longer.
const UNUSED_KEY: &[u8] = &[0];

/// Replaces the MANIFEST with one that lists only the current files. The error is a description.
pub fn replace(store: &Store) -> Result<(), String> {
    // RocksDB may apply the limits and only fail to write its options file, so always reset them.
    let replaced = set_limits(&store.db, LOWEST).and_then(|()| add_file(store));
    replaced.and(set_limits(&store.db, DEFAULTS))
}

/// Causes a change of the MANIFEST. A flush does so only if the write buffer is not empty.
fn add_file(store: &Store) -> Result<(), String> {
    let mut batch = WriteBatch::new();
    batch.delete(Family::Log, UNUSED_KEY);
    store.write(batch).map_err(|error| error.to_string())?;
    store.db.flush_cf(store.handle(Family::Log)).map_err(|error| error.to_string())
}

#[expect(unsafe_code, reason = "the `rocksdb` crate cannot change database-wide options")]
fn set_limits(db: &DB, values: [&CStr; 2]) -> Result<(), String> {
    // SAFETY: the signatures are those in `rocksdb/c.h`.
    unsafe extern "C" {
        fn rocksdb_set_db_options(
            db: *mut c_void,
            count: c_int,
            keys: *const *const c_char,
            values: *const *const c_char,
            error: *mut *mut c_char,
        );
        fn rocksdb_free(pointer: *mut c_void);
    }
    let (keys, values) = (LIMITS.map(CStr::as_ptr), values.map(CStr::as_ptr));
    let mut error: *mut c_char = ptr::null_mut();
    // SAFETY: `db` is open, and both arrays hold two C strings that outlive the call. RocksDB
    // leaves `error` null, or sets it to a C string that the caller must free.
    unsafe {
        let db = db.as_raw_ptr() as *mut c_void;
        rocksdb_set_db_options(db, 2, keys.as_ptr(), values.as_ptr(), &raw mut error);
        if error.is_null() {
            return Ok(());
        }
        let text = CStr::from_ptr(error).to_string_lossy().into_owned();
        rocksdb_free(error.cast());
        Err(text)
    }
}
