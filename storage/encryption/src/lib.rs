//! Keys and ciphers for encryption at rest. No other crate chooses a key, salt or nonce for it.
//!
//! | data | cipher | key, derived with HKDF-SHA-256 from | nonce |
//! |---|---|---|---|
//! | directory key, backup file | AES-256-GCM | a master key, and a random salt | 0 |
//! | RocksDB's file | AES-256-CTR | the directory key, and a random salt | the offset |
//! | payload | AES-256-GCM | the directory key, and the segment's id | random |
//! | backup manifest | HMAC-SHA-256 | a master key | |
//!
//! Each use has its own [`Purpose`], so no two of them share a derived key.

pub mod directory;
mod durable;
mod key;
mod key_file;
mod payload;
mod stream;

#[cfg(feature = "testing")]
pub use self::key::replace_random;
pub use self::key::{Key, KeyId, Purpose, random};
pub use self::key_file::{KeyFile, KeyFileError};
pub use self::payload::PayloadCipher;
pub use self::stream::StreamCipher;
