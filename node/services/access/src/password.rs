//! Password hashing with SCRAM keys (RFC 5802). The stored keys can verify a password, but are not
//! sufficient to log in.

use std::num::NonZeroU32;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kontiki_state::catalog::access::{ImportedHash, Password, ScramHash, ScramKeys};
use md5::{Digest as _, Md5};
use ring::{digest, hmac, pbkdf2};
use subtle::ConstantTimeEq as _;

/// Minimum password length, in bytes.
pub const PASSWORD_BYTES_MIN: usize = 8;
/// Length of a salt, in bytes.
pub(crate) const SALT_BYTES: usize = 16;

/// The algorithms of SCRAM-SHA-256 or SCRAM-SHA-512.
pub(crate) struct Scheme {
    derive: pbkdf2::Algorithm,
    pub(crate) sign: hmac::Algorithm,
    pub(crate) hash: &'static digest::Algorithm,
}

fn sha256() -> Scheme {
    Scheme { derive: pbkdf2::PBKDF2_HMAC_SHA256, sign: hmac::HMAC_SHA256, hash: &digest::SHA256 }
}

fn sha512() -> Scheme {
    Scheme { derive: pbkdf2::PBKDF2_HMAC_SHA512, sign: hmac::HMAC_SHA512, hash: &digest::SHA512 }
}

/// Derives the SCRAM keys of a password, with new random salts.
pub(crate) fn new(text: &str, iterations: u32) -> Password {
    let keys = |scheme: Scheme| {
        let salt = super::authenticator::random::<SALT_BYTES>().to_vec();
        scheme.keys(text, salt, iterations)
    };
    Password { sha256: keys(sha256()), sha512: keys(sha512()), imported: None, separate: false }
}

/// Hashes a password in RabbitMQ's default format, with a new salt.
pub fn rabbitmq_hash(text: &str) -> String {
    hash_as(ImportedHash { salt: super::authenticator::random(), sha512: false, md5: None }, text)
}

/// Whether the RabbitMQ password hash `hash` matches the password `text`.
pub fn is_rabbitmq_hash_of(hash: &str, text: &str) -> bool {
    parse_imported(hash)
        .is_some_and(|format| constant_time_eq(hash_as(format, text).as_bytes(), hash.as_bytes()))
}

/// Computes `base64(salt + hash(salt + password))`, RabbitMQ's format.
fn hash_as(ImportedHash { salt, sha512, md5: is_md5 }: ImportedHash, text: &str) -> String {
    let salted = [&salt[..], text.as_bytes()].concat();
    let encode = |hash: &[u8]| STANDARD.encode([&salt[..], hash].concat());
    if is_md5 == Some(true) {
        return encode(&Md5::digest(&salted)[..]);
    }
    let algorithm = if sha512 { &digest::SHA512 } else { &digest::SHA256 };
    encode(digest::digest(algorithm, &salted).as_ref())
}

/// Extracts the salt and algorithm of a RabbitMQ password hash. The length determines the
/// algorithm.
pub fn parse_imported(hash: &str) -> Option<ImportedHash> {
    let bytes = STANDARD.decode(hash).ok()?;
    let (salt, digest) = bytes.split_first_chunk()?;
    let (sha512, md5) = (digest.len() == 64, (digest.len() == 16).then_some(true));
    [16, 32, 64].contains(&digest.len()).then_some(ImportedHash { salt: *salt, sha512, md5 })
}

/// Whether `text` matches the stored password. Takes the same time if it does not match or if no
/// password is stored.
pub(crate) fn verify(stored: Option<&Password>, text: &str, iterations: u32) -> bool {
    let Some(stored) = stored else {
        std::hint::black_box(sha256().keys(text, vec![0; SALT_BYTES], iterations));
        return false;
    };
    let imported = stored.imported.map(|format| hash_as(format, text));
    let text = imported.as_deref().unwrap_or(text);
    let known = ScramHash::ALL.iter().filter_map(|hash| Some((*hash, stored.keys(*hash)?)));
    let passwords = if stored.separate { ScramHash::ALL.len() } else { 1 };
    known.take(passwords).any(|(hash, keys)| {
        let given = Scheme::of(hash).keys(text, keys.salt.clone(), keys.iterations);
        constant_time_eq(&keys.stored_key, &given.stored_key)
    })
}

/// Compares two secrets in constant time.
pub(crate) fn constant_time_eq(one: &[u8], other: &[u8]) -> bool {
    one.ct_eq(other).into()
}

impl Scheme {
    pub(crate) fn of(hash: ScramHash) -> Self {
        match hash {
            ScramHash::Sha256 => sha256(),
            ScramHash::Sha512 => sha512(),
        }
    }

    fn keys(&self, text: &str, salt: Vec<u8>, iterations: u32) -> ScramKeys {
        let mut salted = vec![0; self.hash.output_len()];
        let rounds = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
        pbkdf2::derive(self.derive, rounds, &salt, text.as_bytes(), &mut salted);
        self.keys_of_salted(&salted, salt, rounds.get())
    }

    /// Derives the SCRAM keys from `SaltedPassword`, the result of PBKDF2.
    pub(crate) fn keys_of_salted(
        &self,
        salted: &[u8],
        salt: Vec<u8>,
        iterations: u32,
    ) -> ScramKeys {
        let key = hmac::Key::new(self.sign, salted);
        let client_key = hmac::sign(&key, b"Client Key");
        let stored_key = digest::digest(self.hash, client_key.as_ref()).as_ref().to_vec();
        let server_key = hmac::sign(&key, b"Server Key").as_ref().to_vec();
        ScramKeys { iterations, salt, stored_key, server_key }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of RFC 7677, section 3: user `user`, password `pencil`.
    #[test]
    fn keys_match_the_rfc_7677_example() {
        let salt = STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
        let keys = sha256().keys("pencil", salt, 4_096);
        let first = "n=user,r=rOprNGfwEbeRWgbNEkqO";
        let nonce = "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let message = format!("{first},{nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096,c=biws,{nonce}");
        let key = hmac::Key::new(hmac::HMAC_SHA256, &keys.server_key);
        let signature = STANDARD.encode(hmac::sign(&key, message.as_bytes()));
        assert_eq!(signature, "6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
    }

    #[test]
    fn each_separate_credential_verifies_its_own_password() {
        let sha512 = new("battery staple", 4_096).sha512;
        let one = Password { sha512, separate: true, ..Password::default() };
        let both = Password { sha256: new("correct horse", 4_096).sha256, ..one.clone() };
        for (text, expected) in
            [("battery staple", [true, true]), ("correct horse", [false, true]), ("", [false; 2])]
        {
            assert_eq!([&one, &both].map(|it| verify(Some(it), text, 4_096)), expected, "{text}");
        }
    }

    #[test]
    fn only_the_correct_password_verifies() {
        let password = new("correct horse", 4_096);
        assert!(verify(Some(&password), "correct horse", 4_096));
        assert!(!verify(Some(&password), "correct horsf", 4_096));
        assert!(!verify(None, "correct horse", 4_096));
        assert_ne!(password, new("correct horse", 4_096), "each hash has a new salt");
        let debug_text = format!("{password:?}");
        assert!(!debug_text.contains("stored") && !debug_text.contains("salt"), "{debug_text}");
    }
}
