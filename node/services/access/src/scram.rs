//! SCRAM authentication (RFC 5802, RFC 7677): client and server each prove knowledge of the
//! password without transmitting it.
//!
//! Channel binding is not supported. Access keys cannot use SCRAM, because only passwords are
//! stored as SCRAM keys.

use std::net::IpAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kontiki_base::{Code, Error, Kind};
use kontiki_state::catalog::access::{ScramHash, ScramKeys};
use ring::{digest, hmac};

use crate::authenticator::{AuthenticatedClient, Authenticator, random};
use crate::credential::Credential;
use crate::password::{self, Scheme};

/// A SCRAM exchange that is waiting for the client-final message.
pub struct Scram {
    auth: Authenticator,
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
    auth_message: String,
}

fn invalid_message(reason: &str) -> Error {
    let detail = format!("invalid SCRAM message: {reason}");
    Error::new(Kind::Denied, Code::NOT_AUTHENTICATED, detail)
}

impl Scram {
    /// Processes the client-first message. Returns the server-first message and the exchange state.
    ///
    /// # Errors
    /// Fails if the message is invalid, or if the user is throttled after repeated failed logins.
    pub fn begin(
        auth: &Authenticator,
        hash: ScramHash,
        from: Option<IpAddr>,
        message: &[u8],
    ) -> Result<(Vec<u8>, Self), Error> {
        let message =
            std::str::from_utf8(message).map_err(|_| invalid_message("not valid UTF-8"))?;
        let ClientFirst { binding, bare, name, nonce } = ClientFirst::parse(message)?;
        auth.check_backoff(&name, from)
            .or_else(|error| auth.record_login(Err(error), &name, from))?;
        let (keys, credential) = keys(auth, hash, &name);
        let nonce = format!("{nonce}{}", STANDARD.encode(random::<18>()));
        let salt = STANDARD.encode(&keys.salt);
        let reply = format!("r={nonce},s={salt},i={}", keys.iterations);
        let auth_message = format!("{bare},{reply}");
        let (auth, binding) = (auth.clone(), STANDARD.encode(binding));
        let login = Self { auth, hash, from, name, keys, credential, nonce, binding, auth_message };
        Ok((reply.into_bytes(), login))
    }

    /// Processes the client-final message. Returns the server-final message and the client.
    ///
    /// # Errors
    /// The message or the proof is invalid.
    pub fn finish(self, message: &[u8]) -> Result<(Vec<u8>, AuthenticatedClient), Error> {
        let message =
            std::str::from_utf8(message).map_err(|_| invalid_message("not valid UTF-8"))?;
        let (before, proof) =
            message.rsplit_once(",p=").ok_or_else(|| invalid_message("missing proof"))?;
        // librdkafka 2.0 prepends its client nonce a second time, so compare only the suffix.
        let nonce = before.strip_prefix(&format!("c={},r=", self.binding));
        let is_fresh = nonce.is_some_and(|nonce| nonce.ends_with(&self.nonce));
        let proof =
            STANDARD.decode(proof).map_err(|_| invalid_message("the proof is not valid Base64"))?;
        let auth_message = format!("{},{before}", self.auth_message);
        let is_valid = is_fresh && self.verify_proof(&proof, &auth_message);
        let authenticated = self.auth.finish_attempt(
            &self.name,
            self.from,
            self.credential.filter(|_| is_valid),
        )?;
        let key = hmac::Key::new(Scheme::of(self.hash).sign, &self.keys.server_key);
        let signature = STANDARD.encode(hmac::sign(&key, auth_message.as_bytes()));
        Ok((format!("v={signature}").into_bytes(), authenticated))
    }

    /// Verifies the client proof, which is `ClientKey XOR HMAC(StoredKey, AuthMessage)`.
    fn verify_proof(&self, proof: &[u8], auth_message: &str) -> bool {
        let key = hmac::Key::new(Scheme::of(self.hash).sign, &self.keys.stored_key);
        let signature = hmac::sign(&key, auth_message.as_bytes());
        let client_key: Vec<u8> =
            proof.iter().zip(signature.as_ref()).map(|(a, b)| a ^ b).collect();
        let stored = digest::digest(Scheme::of(self.hash).hash, &client_key);
        proof.len() == signature.as_ref().len()
            && password::constant_time_eq(stored.as_ref(), &self.keys.stored_key)
    }
}

/// Returns the SCRAM keys of a user. An unknown user gets plausible fake keys that never verify, so
/// that users cannot be enumerated.
fn keys(auth: &Authenticator, hash: ScramHash, name: &str) -> (ScramKeys, Option<Credential>) {
    let (secrets, access) = (auth.secrets(), auth.access());
    let of_user = access.user(name).and_then(|user| user.password.as_ref());
    let keys = secrets.keys(name).or(of_user).and_then(|known| known.scram_keys(hash)).cloned();
    match keys {
        Some(keys) => (keys, Credential::password_of(name, &secrets, &access)),
        None => {
            let mut salt = auth.fake_salt(name);
            salt.truncate(password::SALT_BYTES);
            let iterations = auth.options().password_iterations;
            let zeros = vec![0; Scheme::of(hash).hash.output_len()];
            let (stored_key, server_key) = (zeros.clone(), zeros);
            (ScramKeys { iterations, salt, stored_key, server_key }, None)
        }
    }
}

/// A parsed client-first message.
struct ClientFirst<'a> {
    /// The GS2 header: channel binding flag and authorization identity.
    binding: &'a str,
    bare: &'a str,
    name: String,
    nonce: &'a str,
}

impl<'a> ClientFirst<'a> {
    fn parse(message: &'a str) -> Result<Self, Error> {
        let mut parts = message.splitn(3, ',');
        let (flag, authzid) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
        let bare = parts.next().ok_or_else(|| invalid_message("truncated"))?;
        if flag != "n" && flag != "y" {
            return Err(invalid_message("channel binding is not supported"));
        }
        let mut fields = bare.split(',');
        let name = fields.next().and_then(|field| field.strip_prefix("n="));
        let name = unescaped(name.ok_or_else(|| invalid_message("missing user name"))?)?;
        let nonce = fields.next().and_then(|field| field.strip_prefix("r="));
        let nonce = nonce.filter(|nonce| !nonce.is_empty());
        let nonce = nonce.ok_or_else(|| invalid_message("missing nonce"))?;
        if fields.any(|field| field == "tokenauth=true") {
            return Err(invalid_message("delegation tokens are not supported"));
        }
        let authzid = authzid.strip_prefix("a=").map(unescaped).transpose()?;
        if authzid.is_some_and(|other| other != name) {
            return Err(invalid_message("the authorization identity must match the user name"));
        }
        let binding = &message[..message.len() - bare.len()];
        Ok(Self { binding, bare, name, nonce })
    }
}

/// Decodes `=2C` and `=3D`, the escapes for comma and equals sign in SCRAM names.
fn unescaped(name: &str) -> Result<String, Error> {
    let plain = name.replace("=2C", ",").replace("=3D", "=");
    let escapes = name.matches('=').count();
    let valid_escapes = name.matches("=2C").count() + name.matches("=3D").count();
    if escapes == valid_escapes {
        Ok(plain)
    } else {
        Err(invalid_message("invalid escape in the user name"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_first_message_is_parsed_and_validated() {
        let first = ClientFirst::parse("n,,n=a=2Cb=3Dc,r=xyz").expect("the message is valid");
        assert_eq!((first.name.as_str(), first.nonce), ("a,b=c", "xyz"));
        assert_eq!((first.binding, first.bare), ("n,,", "n=a=2Cb=3Dc,r=xyz"));
        let own =
            ClientFirst::parse("y,a=ann,n=ann,r=x").expect("the authzid equals the user name");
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
            assert!(ClientFirst::parse(bad).is_err(), "{bad:?}");
        }
    }
}
