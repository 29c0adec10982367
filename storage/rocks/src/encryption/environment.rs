//! The binding of `environment.cc`, through which RocksDB calls the cipher.

#![expect(unsafe_code, reason = "RocksDB has no C API for encryption")]

use std::{ptr, slice};

use kontiki_encryption::{Key, StreamCipher};
use librocksdb_sys::rocksdb_env_t;

/// The same layout as `Callbacks` in `environment.cc`. RocksDB calls these from any thread.
#[repr(C)]
struct Callbacks {
    key: Box<Key>,
    header_bytes: usize,
    drop_key: extern "C" fn(Box<Key>),
    // SAFETY: these have the preconditions of the functions below, which the C++ code meets.
    write_header: unsafe extern "C" fn(*mut u8),
    // SAFETY: as above.
    new_cipher: unsafe extern "C" fn(&Key, *const u8, usize) -> Option<Box<StreamCipher>>,
    drop_cipher: extern "C" fn(Box<StreamCipher>),
    // SAFETY: as above.
    apply: unsafe extern "C" fn(&StreamCipher, u64, *mut u8, usize),
}

// SAFETY: the signature is that in `environment.cc`. A `Box`, an optional `Box` and a reference
// have the ABI of a pointer.
unsafe extern "C" {
    #[expect(improper_ctypes, reason = "C++ only passes the pointers back")]
    fn kontiki_encrypted_env(calls: Callbacks) -> *mut rocksdb_env_t;
}

extern "C" fn drop_box<T: Send + Sync>(value: Box<T>) {
    drop(value);
}

/// # Safety
/// `header` must be writable for [`StreamCipher::HEADER_BYTES`].
unsafe extern "C" fn write_header(header: *mut u8) {
    let new = StreamCipher::new_header();
    // SAFETY: guaranteed by the caller; the new header has that size.
    unsafe { ptr::copy_nonoverlapping(new.as_ptr(), header, new.len()) };
}

/// # Safety
/// `header` must point to `length` initialized bytes.
unsafe extern "C" fn new_cipher(
    key: &Key,
    header: *const u8,
    length: usize,
) -> Option<Box<StreamCipher>> {
    // SAFETY: guaranteed by the caller. RocksDB's `Slice` is never null, even if it is empty.
    StreamCipher::new(key, unsafe { slice::from_raw_parts(header, length) }).map(Box::new)
}

/// # Safety
/// `data` must point to `length` initialized bytes that nothing else accesses during the call.
unsafe extern "C" fn apply(cipher: &StreamCipher, offset: u64, data: *mut u8, length: usize) {
    // SAFETY: guaranteed by the caller.
    cipher.apply(offset, unsafe { slice::from_raw_parts_mut(data, length) });
}

/// Returns an environment in which all files are encrypted with `key`.
pub fn environment(key: &Key) -> rocksdb::Env {
    let calls = Callbacks {
        key: Box::new(key.clone()),
        header_bytes: StreamCipher::HEADER_BYTES,
        drop_key: drop_box,
        write_header,
        new_cipher,
        drop_cipher: drop_box,
        apply,
    };
    // SAFETY: the C++ code drops the key and each cipher once, after their last use. It passes
    // RocksDB's own buffers, because memory-mapped files are disabled. The result is allocated as
    // `rocksdb_env_destroy` expects, and only the `Env` owns it.
    unsafe {
        let raw = kontiki_encrypted_env(calls);
        assert!(!raw.is_null(), "the provider has no options that could be invalid");
        rocksdb::Env::from_raw(raw)
    }
}
