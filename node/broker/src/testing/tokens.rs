//! Bearer tokens of the user `ann`. They expire in 2100; a test starts its node's clock shortly
//! before that.

use std::path::Path;

use crate::access;

/// The public key that verifies the tokens.
pub const JWKS: &str = r#"{"keys": [{"kty": "OKP", "crv": "Ed25519",
    "x": "pRuTKjXJ-RPDHdguRPXrP7aVw-tfpTUc2nMV0_XsE4k"}]}"#;
/// Expiry of [`FIRST`], in milliseconds since 1970.
pub const FIRST_EXPIRES_MS: i64 = 4_102_444_800_000;
/// A token that expires at [`FIRST_EXPIRES_MS`].
pub const FIRST: &str = "eyJhbGciOiJFZERTQSJ9.\
    eyJzdWIiOiJhbm4iLCJhdWQiOiJrb250aWtpIiwiZXhwIjo0MTAyNDQ0ODAwfQ.\
    xoEfvwuax89aw5FesNIz8TSezQgmPCIhNTb6cJ1HDtBj-HnsFGkFuKAI48-heyf0UjXc7zXyz01JnzpZaHFtDw";
/// A token that expires an hour after [`FIRST`].
pub const SECOND: &str = "eyJhbGciOiJFZERTQSJ9.\
    eyJzdWIiOiJhbm4iLCJhdWQiOiJrb250aWtpIiwiZXhwIjo0MTAyNDQ4NDAwfQ.\
    tHqneEtGQiy3GlkwlNHaKrsKeEF-RNAP4qdbWFpfGkIdNe6hCC0H6XsmjD5v-J1dn1SHpqPzvK2LkkemuVFvDg";

/// Returns the options of a node that accepts this module's test tokens. Writes the file `jwks` to
/// `directory`.
///
/// # Panics
/// The file cannot be written.
pub fn options(directory: &Path) -> access::Options {
    let file = directory.join("jwks");
    std::fs::write(&file, JWKS).expect("the directory is writable");
    access::Options {
        enabled: true,
        jwks_file: Some(file),
        token_audience: Some("kontiki".into()),
        password_iterations: 4_096,
        ..access::Options::default()
    }
}
