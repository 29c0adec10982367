//! Encrypts the payloads of a segment. Each gets a random nonce, because an append overwrites the
//! partial write of a full disk at the same offset.

use std::fmt;

use ring::aead::{Aad, LessSafeKey, NONCE_LEN, Nonce};

use crate::key::{Key, Purpose, TAG_BYTES, random};

/// AES-256-GCM with the key of one segment. A segment holds far fewer than the 2³² payloads that
/// random nonces allow for one key.
pub struct PayloadCipher(LessSafeKey);

impl PayloadCipher {
    /// The number of bytes that encryption adds to a payload.
    pub const OVERHEAD_BYTES: usize = TAG_BYTES + NONCE_LEN;

    /// Derives the cipher of a segment from the directory key.
    pub fn new(key: &Key, segment: u64) -> Self {
        Self(key.derive_gcm(Purpose::Payloads, &segment.to_be_bytes()))
    }

    /// Appends the ciphertext of `payload`, its tag and its nonce to `out`.
    ///
    /// # Panics
    /// If `payload` exceeds AES-GCM's limit of 64 GiB.
    pub fn seal(&self, associated: &[u8], payload: &[u8], out: &mut Vec<u8>) {
        let (start, nonce) = (out.len(), random());
        out.extend_from_slice(payload);
        let (unique, associated) = (Nonce::assume_unique_for_key(nonce), Aad::from(associated));
        let tag = self.0.seal_in_place_separate_tag(unique, associated, &mut out[start..]);
        out.extend_from_slice(tag.expect("payloads are below 4 GiB").as_ref());
        out.extend(nonce);
    }

    /// Decrypts the output of [`seal`](Self::seal) in place, so that it begins with the payload.
    /// Returns false if it was changed, or has another key or other associated data.
    #[must_use]
    pub fn open(&self, associated: &[u8], sealed: &mut [u8]) -> bool {
        sealed.split_last_chunk_mut().is_some_and(|(data, nonce)| {
            let nonce = Nonce::assume_unique_for_key(*nonce);
            self.0.open_in_place(nonce, Aad::from(associated), data).is_ok()
        })
    }
}

impl fmt::Debug for PayloadCipher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PayloadCipher")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::from_hex;

    #[test]
    fn a_payload_opens_only_in_its_segment_and_place() {
        let key = Key::generate();
        let (cipher, mut sealed) = (PayloadCipher::new(&key, 1), Vec::new());
        (0..2).for_each(|_| cipher.seal(b"place", b"message", &mut sealed));
        let (first, second) = sealed.split_at_mut(7 + PayloadCipher::OVERHEAD_BYTES);
        assert_ne!(first[..7], second[..7], "an overwritten place must get another keystream");
        assert!(!cipher.open(b"other", &mut first.to_vec()));
        assert!(!PayloadCipher::new(&key, 2).open(b"place", first));
        assert!(cipher.open(b"place", second) && second.starts_with(b"message"));
    }

    /// The ciphertext was computed with Python's `cryptography` package.
    #[test]
    fn the_format_is_frozen() {
        let sealed =
            from_hex::<32>("fe31c67576e43ed779a62d2b9cceb4fa522937243350915c928712b2db81164c");
        let mut sealed = [&sealed.unwrap()[..], &[1; NONCE_LEN]].concat();
        assert!(PayloadCipher::new(&Key([7; 32]), 5).open(b"place", &mut sealed));
        assert!(sealed.starts_with(b"a secret message"));
    }
}
