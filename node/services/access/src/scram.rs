//! SCRAM authentication (RFC 5802, RFC 7677): client and server each prove knowledge of the
//! password without transmitting it.
//!
//! Channel binding is not supported. Access keys cannot use SCRAM, because only passwords are
//! stored as SCRAM keys.

use std::net::IpAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kontiki_shards::{Code, Error, Kind};
use kontiki_state::catalog::access::ScramKeys;
use ring::{digest, hmac};

use crate::credential::Credential;
use crate::door::{Door, Entry, random};
use crate::password;

/// The hash function of a SCRAM mechanism.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScramHash {
    /// SCRAM-SHA-256.
    Sha256,
    /// SCRAM-SHA-512.
    Sha512,
}

impl ScramHash {
    fn sign(self) -> hmac::Algorithm {
        match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        }
    }

    fn hash(self) -> &'static digest::Algorithm {
        match self {
            Self::Sha256 => &digest::SHA256,
            Self::Sha512 => &digest::SHA512,
        }
    }
}

/// A SCRAM exchange that is waiting for the client-final message.
pub struct Scram {
    door: Door,
    hash: ScramHash,
    from: Option<IpAddr>,
    name: String,
    keys: ScramKeys,
    /// The password that `keys` are derived from. `None` for an unknown user, whose keys are fake.
    credential: Option<Credential>,
    /// The combined client and server nonce, which the client must echo.
    nonce: String,
    binding: String,
    /// The messages exchanged so far: the start of the `AuthMessage` that both sides sign.
    said: String,
}

fn wrong(what: &str) -> Error {
    let detail = format!("invalid SCRAM message: {what}");
    Error::new(Kind::Denied, Code::NOT_AUTHENTICATED, detail)
}

impl Scram {
    /// Processes the client-first message. Returns the server-first message and the exchange state.
    ///
    /// # Errors
    /// The message is invalid, or the user is throttled after repeated failures.
    pub fn begin(
        door: &Door,
        hash: ScramHash,
        from: Option<IpAddr>,
        message: &[u8],
    ) -> Result<(Vec<u8>, Self), Error> {
        let message = std::str::from_utf8(message).map_err(|_| wrong("not valid UTF-8"))?;
        let First { binding, bare, name, nonce } = First::read(message)?;
        door.attempt(&name, from).or_else(|error| door.noted(Err(error), &name, from))?;
        let (keys, credential) = keys(door, hash, &name);
        let nonce = format!("{nonce}{}", STANDARD.encode(random::<18>()));
        let salt = STANDARD.encode(&keys.salt);
        let reply = format!("r={nonce},s={salt},i={}", keys.iterations);
        let said = format!("{bare},{reply}");
        let (door, binding) = (door.clone(), STANDARD.encode(binding));
        let login = Self { door, hash, from, name, keys, credential, nonce, binding, said };
        Ok((reply.into_bytes(), login))
    }

    /// Processes the client-final message. Returns the server-final message and the client.
    ///
    /// # Errors
    /// The message or the proof is invalid.
    pub fn finish(self, message: &[u8]) -> Result<(Vec<u8>, Entry), Error> {
        let message = std::str::from_utf8(message).map_err(|_| wrong("not valid UTF-8"))?;
        let (before, proof) = message.rsplit_once(",p=").ok_or_else(|| wrong("missing proof"))?;
        // librdkafka 2.0 prepends its client nonce a second time, so compare only the suffix.
        let nonce = before.strip_prefix(&format!("c={},r=", self.binding));
        let is_fresh = nonce.is_some_and(|nonce| nonce.ends_with(&self.nonce));
        let proof = STANDARD.decode(proof).map_err(|_| wrong("the proof is not valid Base64"))?;
        let said = format!("{},{before}", self.said);
        let right = is_fresh && self.proves(&proof, &said);
        let entry =
            self.door.attempted(&self.name, self.from, self.credential.filter(|_| right))?;
        let key = hmac::Key::new(self.hash.sign(), &self.keys.server_key);
        let signature = STANDARD.encode(hmac::sign(&key, said.as_bytes()));
        Ok((format!("v={signature}").into_bytes(), entry))
    }

    /// Verifies the client proof, which is `ClientKey XOR HMAC(StoredKey, AuthMessage)`.
    fn proves(&self, proof: &[u8], said: &str) -> bool {
        let key = hmac::Key::new(self.hash.sign(), &self.keys.stored_key);
        let signature = hmac::sign(&key, said.as_bytes());
        let client_key: Vec<u8> =
            proof.iter().zip(signature.as_ref()).map(|(a, b)| a ^ b).collect();
        let stored = digest::digest(self.hash.hash(), &client_key);
        proof.len() == signature.as_ref().len()
            && password::same(stored.as_ref(), &self.keys.stored_key)
    }
}

/// Returns the SCRAM keys of a user. An unknown user gets plausible fake keys that never verify, so
/// that users cannot be enumerated.
fn keys(door: &Door, hash: ScramHash, name: &str) -> (ScramKeys, Option<Credential>) {
    let (secrets, access) = (door.secrets(), door.access());
    let of_user = access.user(name).and_then(|user| user.password.as_ref());
    // Exclude imported passwords: with their keys, the RabbitMQ hash would work as the password.
    let known = secrets.keys(name).or(of_user.filter(|known| known.imported.is_none()));
    let keys = known.map(|known| match hash {
        ScramHash::Sha256 => known.sha256.clone(),
        ScramHash::Sha512 => known.sha512.clone(),
    });
    match keys {
        Some(keys) => (keys, Credential::password_of(name, &secrets, &access)),
        None => {
            let mut salt = door.secret_of(name);
            salt.truncate(password::SALT_BYTES);
            let iterations = door.options().password_iterations;
            let nothing = vec![0; hash.hash().output_len()];
            let (stored_key, server_key) = (nothing.clone(), nothing);
            (ScramKeys { iterations, salt, stored_key, server_key }, None)
        }
    }
}

/// A parsed client-first message.
struct First<'a> {
    /// The GS2 header: channel binding flag and authorization identity.
    binding: &'a str,
    bare: &'a str,
    name: String,
    nonce: &'a str,
}

impl<'a> First<'a> {
    fn read(message: &'a str) -> Result<Self, Error> {
        let mut parts = message.splitn(3, ',');
        let (flag, acts_for) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
        let bare = parts.next().ok_or_else(|| wrong("truncated"))?;
        if flag != "n" && flag != "y" {
            return Err(wrong("channel binding is not supported"));
        }
        let mut fields = bare.split(',');
        let name = fields.next().and_then(|field| field.strip_prefix("n="));
        let name = unescaped(name.ok_or_else(|| wrong("missing user name"))?)?;
        let nonce = fields.next().and_then(|field| field.strip_prefix("r="));
        let nonce = nonce.filter(|nonce| !nonce.is_empty());
        let nonce = nonce.ok_or_else(|| wrong("missing nonce"))?;
        if fields.any(|field| field == "tokenauth=true") {
            return Err(wrong("delegation tokens are not supported"));
        }
        let acts_for = acts_for.strip_prefix("a=").map(unescaped).transpose()?;
        if acts_for.is_some_and(|other| other != name) {
            return Err(wrong("the authorization identity must match the user name"));
        }
        let binding = &message[..message.len() - bare.len()];
        Ok(Self { binding, bare, name, nonce })
    }
}

/// Decodes `=2C` and `=3D`, the escapes for comma and equals sign in SCRAM names.
fn unescaped(name: &str) -> Result<String, Error> {
    let plain = name.replace("=2C", ",").replace("=3D", "=");
    let escapes = name.matches('=').count();
    let known = name.matches("=2C").count() + name.matches("=3D").count();
    if escapes == known { Ok(plain) } else { Err(wrong("invalid escape in the user name")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_message_says_who_wants_to_log_in() {
        let first = First::read("n,,n=a=2Cb=3Dc,r=xyz").expect("the message is valid");
        assert_eq!((first.name.as_str(), first.nonce), ("a,b=c", "xyz"));
        assert_eq!((first.binding, first.bare), ("n,,", "n=a=2Cb=3Dc,r=xyz"));
        let own = First::read("y,a=ann,n=ann,r=x").expect("the authzid equals the user name");
        assert_eq!(own.binding, "y,a=ann,");
        for bad in [
            "",
            "n,",
            "n,,",
            "n,,n=ann",
            "n,,n=ann,r=",
            "p=tls-unique,,n=a,r=x",
            "n,a=bob,n=a,r=x",
            "n,,n=a=41,r=x",
            "n,,n=a,r=x,tokenauth=true",
        ] {
            assert!(First::read(bad).is_err(), "{bad:?}");
        }
    }
}
