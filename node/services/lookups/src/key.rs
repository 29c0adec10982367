//! The form of a record's key in the index. It is stored, so it must never change.

use sha2::{Digest as _, Sha256};

/// Maximum length of a key that the index stores whole.
pub(crate) const WHOLE_BYTES_MAX: usize = 1_024;
/// The length of every longer key in the index.
pub(crate) const HASHED_BYTES: usize = WHOLE_BYTES_MAX + 32;

/// Returns a key as the index stores it: whole, or its first [`WHOLE_BYTES_MAX`] bytes followed by
/// its SHA-256. Both forms compare alike with any bound of at most that length.
pub(crate) fn index_key(key: &[u8]) -> Vec<u8> {
    if key.len() <= WHOLE_BYTES_MAX {
        return key.to_vec();
    }
    let digest: [u8; 32] = Sha256::digest(key).into();
    [&key[..WHOLE_BYTES_MAX], &digest[..]].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_key_is_hashed() {
        assert_eq!(index_key(&[b'a'; WHOLE_BYTES_MAX]), [b'a'; WHOLE_BYTES_MAX]);
        assert_eq!(index_key(&[b'a'; WHOLE_BYTES_MAX + 1]).len(), HASHED_BYTES);
        // The SHA-256 of a million times `a` is a test vector of FIPS 180-2.
        let hashed = index_key(&vec![b'a'; 1_000_000]);
        assert_eq!(hashed[WHOLE_BYTES_MAX - 1..][..5], [b'a', 0xcd, 0xc7, 0x6e, 0x5c]);
    }
}
