//! Encrypts a file that is written once and read at any offset. It detects no change: RocksDB has
//! its own checksums.
//!
//! ```text
//! header  [magic 8 = "KONTIEN1"][salt 32][CRC32C of both, big-endian][zeros up to 4 KiB]
//! ```

use aes::Aes256Enc;
use ctr::CtrCore;
use ctr::cipher::{
    InnerIvInit as _, KeyInit as _, StreamCipher as _, StreamCipherCoreWrapper,
    StreamCipherSeek as _,
};
use ctr::flavors::Ctr64BE;

use crate::key::{Key, Purpose, SALT_BYTES, random};

const MAGIC: [u8; 8] = *b"KONTIEN1";

/// AES-256-CTR with the key of one file.
pub struct StreamCipher(Aes256Enc);

fn encode_header(salt: &[u8; SALT_BYTES]) -> Vec<u8> {
    let mut header = [&MAGIC[..], salt].concat();
    header.extend(crc32c::crc32c(&header).to_be_bytes());
    header
}

impl StreamCipher {
    /// The size of a file's header: one page, so that the pages of the data stay aligned.
    pub const HEADER_BYTES: usize = 4096;

    /// Returns the header for a new file.
    pub fn new_header() -> Vec<u8> {
        let mut header = encode_header(&random());
        header.resize(Self::HEADER_BYTES, 0);
        header
    }

    /// Whether a file begins like an encrypted one.
    pub fn is_encrypted(file: &[u8]) -> bool {
        file.starts_with(&MAGIC)
    }

    /// Derives a file's cipher from the directory key. Returns `None` if `file` does not begin with
    /// a whole, valid header.
    pub fn new(key: &Key, file: &[u8]) -> Option<Self> {
        let salt = file.get(MAGIC.len()..Self::HEADER_BYTES)?.first_chunk()?;
        let is_valid = file.starts_with(&encode_header(salt));
        is_valid.then(|| Self(Aes256Enc::new(&key.derive(Purpose::Rows, salt).into())))
    }

    /// Encrypts or decrypts the bytes at `offset`, which counts the header. Encrypting two
    /// different values for one offset would reveal their XOR.
    pub fn apply(&self, offset: u64, data: &mut [u8]) {
        let core = CtrCore::<_, Ctr64BE>::inner_iv_init(&self.0, &[0; 16].into());
        let mut cipher = StreamCipherCoreWrapper::from_core(core);
        cipher.seek(offset);
        cipher.apply_keystream(data);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::hex;

    #[test]
    fn each_file_has_its_own_keystream_and_a_damaged_header_is_refused() {
        let key = Key::generate();
        let [first, second] = [(); 2].map(|()| {
            let mut zeros = [0; 16];
            StreamCipher::new(&key, &StreamCipher::new_header()).unwrap().apply(4096, &mut zeros);
            zeros
        });
        assert_ne!(first, second);
        assert!(StreamCipher::new(&key, &StreamCipher::new_header()[..4095]).is_none());
        for at in 0..MAGIC.len() + SALT_BYTES + 4 {
            let mut header = StreamCipher::new_header();
            header[at] ^= 1;
            assert!(StreamCipher::new(&key, &header).is_none(), "byte {at}");
        }
    }

    /// The ciphertext was computed with Python's `cryptography` package.
    #[test]
    fn the_format_is_frozen_and_any_offset_can_be_encrypted() {
        let mut header = encode_header(&[1; SALT_BYTES]);
        header.resize(StreamCipher::HEADER_BYTES, 0);
        let cipher = StreamCipher::new(&Key([7; 32]), &header).unwrap();
        let mut data = *b"a secret message";
        let (start, rest) = data.split_at_mut(3);
        cipher.apply((1 << 40) + 9, start);
        cipher.apply((1 << 40) + 12, rest);
        assert_eq!(hex(&data), "75aad920eb44448b6ea149318802e89d");
    }
}
