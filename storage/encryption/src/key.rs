//! A 256-bit key, the derivation of other keys from it, and the encryption of whole files.

use std::fmt::{self, Write as _};

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Salt};
use ring::hmac;
use ring::rand::{SecureRandom as _, SystemRandom};

pub(crate) const KEY_BYTES: usize = 32;
pub(crate) const SALT_BYTES: usize = 32;
pub(crate) const TAG_BYTES: usize = 16;

/// A master key or a directory key. It is used only to derive other keys.
#[derive(Clone, PartialEq, Eq)]
pub struct Key(pub(crate) [u8; KEY_BYTES]);

/// The public name of a key, which reveals nothing about it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyId(pub(crate) [u8; 8]);

/// The use of a derived key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// The id of a key.
    Id,
    /// Encrypts a directory key.
    DirectoryKey,
    /// Encrypts one of RocksDB's files.
    Rows,
    /// Encrypts the payloads of one segment.
    Payloads,
    /// Encrypts one file of a backup.
    BackupFile,
    /// Authenticates the manifests of backups.
    BackupManifest,
}

impl Purpose {
    /// Returns HKDF's `info`. Stored data depends on these texts.
    fn info(self) -> &'static [u8] {
        match self {
            Self::Id => b"kontiki 1 key id",
            Self::DirectoryKey => b"kontiki 1 directory key",
            Self::Rows => b"kontiki 1 rows",
            Self::Payloads => b"kontiki 1 payloads",
            Self::BackupFile => b"kontiki 1 backup file",
            Self::BackupManifest => b"kontiki 1 backup manifest",
        }
    }
}

#[cfg(feature = "testing")]
static REPLACEMENT: std::sync::OnceLock<fn(&mut [u8]) -> bool> = std::sync::OnceLock::new();

/// Takes all keys, salts and nonces of this process from `fill`, whenever it returns true. They are
/// then no longer secret.
#[cfg(feature = "testing")]
pub fn replace_random(fill: fn(&mut [u8]) -> bool) {
    let _ = REPLACEMENT.set(fill);
}

/// Returns bytes from the operating system's generator. It keeps no state in the process, which a
/// snapshot of a virtual machine could repeat.
pub fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    #[cfg(feature = "testing")]
    if REPLACEMENT.get().is_some_and(|fill| fill(&mut bytes)) {
        return bytes;
    }
    SystemRandom::new().fill(&mut bytes).expect("the operating system provides random bytes");
    bytes
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").expect("writing to a String cannot fail");
        text
    })
}

/// Parses the hexadecimal digits of exactly `N` bytes.
pub(crate) fn from_hex<const N: usize>(text: &str) -> Option<[u8; N]> {
    let (pairs, []) = text.as_bytes().as_chunks::<2>() else { return None };
    let digit = |digit: u8| u8::try_from(char::from(digit).to_digit(16)?).ok();
    let bytes = pairs.iter().map(|[high, low]| Some(digit(*high)? << 4 | digit(*low)?));
    bytes.collect::<Option<Vec<u8>>>()?.try_into().ok()
}

impl Key {
    /// Returns a new random key.
    pub fn generate() -> Self {
        Self(random())
    }

    /// Returns the key's public name.
    pub fn id(&self) -> KeyId {
        KeyId(*self.derive(Purpose::Id, &[]).first_chunk().expect("a key is longer than its id"))
    }

    pub(crate) fn derive(&self, purpose: Purpose, salt: &[u8]) -> [u8; KEY_BYTES] {
        let (mut derived, info) = ([0; KEY_BYTES], [purpose.info()]);
        let secret = Salt::new(HKDF_SHA256, salt).extract(&self.0);
        let expanded = secret.expand(&info, HKDF_SHA256).and_then(|it| it.fill(&mut derived));
        expanded.expect("a key has the length of one hash");
        derived
    }

    pub(crate) fn derive_gcm(&self, purpose: Purpose, salt: &[u8]) -> LessSafeKey {
        let key = UnboundKey::new(&AES_256_GCM, &self.derive(purpose, salt));
        LessSafeKey::new(key.expect("a derived key has 256 bits"))
    }

    /// Encrypts `data` in place, and appends the tag and the salt.
    ///
    /// # Panics
    /// If `data` exceeds AES-GCM's limit of 64 GiB.
    pub fn seal(&self, purpose: Purpose, data: &mut Vec<u8>) {
        let salt: [u8; SALT_BYTES] = random();
        data.reserve_exact(TAG_BYTES + SALT_BYTES);
        // The salt is new, so the derived key encrypts only once.
        let nonce = Nonce::assume_unique_for_key([0; NONCE_LEN]);
        let key = self.derive_gcm(purpose, &salt);
        key.seal_in_place_append_tag(nonce, Aad::empty(), data).expect("files are below 64 GiB");
        data.extend(salt);
    }

    /// Decrypts the output of [`seal`](Self::seal) in place. Returns `None` if it was changed, or
    /// has another key or purpose.
    pub fn open<'a>(&self, purpose: Purpose, sealed: &'a mut [u8]) -> Option<&'a [u8]> {
        let (data, salt) = sealed.split_last_chunk_mut::<SALT_BYTES>()?;
        let nonce = Nonce::assume_unique_for_key([0; NONCE_LEN]);
        Some(self.derive_gcm(purpose, salt).open_in_place(nonce, Aad::empty(), data).ok()?)
    }

    /// Returns the HMAC of `data` in hexadecimal.
    pub fn sign(&self, purpose: Purpose, data: &[u8]) -> String {
        hex(hmac::sign(&self.derive_hmac(purpose), data).as_ref())
    }

    /// Whether `mac` is the output of [`sign`](Self::sign). Compares in constant time.
    #[must_use]
    pub fn verify(&self, purpose: Purpose, data: &[u8], mac: &str) -> bool {
        from_hex::<32>(mac)
            .is_some_and(|mac| hmac::verify(&self.derive_hmac(purpose), data, &mac).is_ok())
    }

    fn derive_hmac(&self, purpose: Purpose) -> hmac::Key {
        hmac::Key::new(hmac::HMAC_SHA256, &self.derive(purpose, &[]))
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", self.id())
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex(&self.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sealed_data_opens_only_unchanged_with_its_key_and_purpose() {
        let (key, purpose) = (Key::generate(), Purpose::BackupFile);
        let [sealed, again] = [(); 2].map(|()| {
            let mut data = b"message".to_vec();
            key.seal(purpose, &mut data);
            data
        });
        assert_ne!(sealed[..7], again[..7], "each call must use another keystream");
        assert_eq!(key.open(purpose, &mut sealed.clone()), Some(&b"message"[..]));
        assert_eq!(key.open(Purpose::DirectoryKey, &mut sealed.clone()), None);
        assert_eq!(Key::generate().open(purpose, &mut sealed.clone()), None);
        for at in 0..sealed.len() {
            let mut changed = sealed.clone();
            assert_eq!(key.open(purpose, &mut changed.clone()[..at]), None);
            changed[at] ^= 1;
            assert_eq!(key.open(purpose, &mut changed), None);
        }
    }

    /// The expected values were computed with Python's `cryptography` package.
    #[test]
    fn the_format_is_frozen() {
        let key = Key([7; KEY_BYTES]);
        assert_eq!(format!("{key:?}"), "Key(417938474a77cc35)");
        let mac = "2075b0e9294d3b18f84d8070beb1f09b07ae6616e0e95a091d330c51f62b8a25";
        assert_eq!(key.sign(Purpose::BackupManifest, b"message"), mac);
        assert!(key.verify(Purpose::BackupManifest, b"message", mac));
        assert!(!key.verify(Purpose::BackupManifest, b"massage", mac));
        for (purpose, sealed) in [
            (
                Purpose::BackupFile,
                "43b19728e6e31a5ec4e9537384f4d9b7ed5d402d380da15415878955775240cc",
            ),
            (
                Purpose::DirectoryKey,
                "5f9a5cfca23067749342ea27e0f95a7daef57f5fec760a67f80befa6013d0841",
            ),
        ] {
            let mut sealed = [&from_hex::<32>(sealed).unwrap()[..], &[1; SALT_BYTES]].concat();
            assert_eq!(key.open(purpose, &mut sealed), Some(&b"a secret message"[..]));
        }
    }
}
