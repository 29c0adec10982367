//! The client's side of SCRAM (RFC 5802), as Kafka implements it: without SASLprep.

use std::num::NonZeroU32;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use ring::rand::{SecureRandom as _, SystemRandom};
use ring::{digest, hmac, pbkdf2};

pub(super) const MECHANISMS: [&str; 3] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"];
/// Kafka's range. Fewer would make the password easier to guess from the proof.
const ITERATIONS: std::ops::RangeInclusive<u32> = 4_096..=16_384;

/// It does not implement `Debug`, because of the password.
pub(super) struct Credentials {
    pub mechanism: &'static str,
    pub user: String,
    pub password: String,
}

pub(super) struct Scram<'a> {
    credentials: &'a Credentials,
    algorithms: (hmac::Algorithm, pbkdf2::Algorithm),
    nonce: String,
}

impl<'a> Scram<'a> {
    /// Returns `None` for another mechanism.
    pub(super) fn new(credentials: &'a Credentials) -> Option<Self> {
        let algorithms = match credentials.mechanism {
            "SCRAM-SHA-256" => (hmac::HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA256),
            "SCRAM-SHA-512" => (hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512),
            _ => return None,
        };
        let mut nonce = [0; 24];
        SystemRandom::new().fill(&mut nonce).expect("the system provides random numbers");
        Some(Self { credentials, algorithms, nonce: BASE64.encode(nonce) })
    }

    fn bare(&self) -> String {
        let user = self.credentials.user.replace('=', "=3D").replace(',', "=2C");
        format!("n={user},r={}", self.nonce)
    }

    pub(super) fn first_message(&self) -> String {
        format!("n,,{}", self.bare())
    }

    /// Returns the reply to the server's first message, and the final message to expect from it.
    pub(super) fn final_message(&self, challenge: &str) -> Result<(String, String), &'static str> {
        let field = |name| challenge.split(',').find_map(|field: &str| field.strip_prefix(name));
        let nonce = field("r=").filter(|nonce| nonce.starts_with(&self.nonce));
        let salt = field("s=").and_then(|salt| BASE64.decode(salt).ok());
        let iterations = field("i=").and_then(|count| count.parse::<NonZeroU32>().ok());
        let iterations = iterations.filter(|count| ITERATIONS.contains(&count.get()));
        let (Some(nonce), Some(salt), Some(iterations)) = (nonce, salt, iterations) else {
            return Err("the broker's SCRAM challenge is invalid");
        };
        let (mac, derivation) = self.algorithms;
        let sign = |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(mac, key), text.as_bytes());
        let mut salted = vec![0; mac.digest_algorithm().output_len()];
        let password = self.credentials.password.as_bytes();
        pbkdf2::derive(derivation, iterations, &salt, password, &mut salted);
        let reply = format!("c=biws,r={nonce}");
        let signed = format!("{},{challenge},{reply}", self.bare());
        let client_key = sign(&salted, "Client Key");
        let stored_key = digest::digest(mac.digest_algorithm(), client_key.as_ref());
        let signature = sign(stored_key.as_ref(), &signed);
        let proof = client_key.as_ref().iter().zip(signature.as_ref()).map(|(a, b)| a ^ b);
        let verifier = sign(sign(&salted, "Server Key").as_ref(), &signed);
        let [proof, verifier] =
            [&Vec::from_iter(proof), verifier.as_ref()].map(|it| BASE64.encode(it));
        Ok((format!("{reply},p={proof}"), format!("v={verifier}")))
    }
}
