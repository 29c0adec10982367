//! Bearer tokens (JWT, RFC 7519), signed with keys that a file has.

use std::sync::Once;

use jsonwebtoken::crypto::{CryptoProvider, JwtVerifier, KeyUtils};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::{AlgorithmParameters, JwkSet};
use jsonwebtoken::{Algorithm, DecodingKey, DecodingKeyKind, Validation, signature};
use ring::signature::{self as sign, UnparsedPublicKey};
use serde_json::{Map, Value};

use crate::Options;

/// How far the issuer's clock may be ahead when a token's `nbf` claim is checked.
const LEEWAY_S: u64 = 60;

/// Who a token says that its bearer is.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Bearer {
    pub(crate) name: String,
    pub(crate) roles: Vec<String>,
    /// Seconds since 1970.
    pub(crate) until: u64,
    /// The public key that verified the token.
    pub(crate) key: AlgorithmParameters,
}

/// Checks tokens.
#[derive(Debug)]
pub(crate) struct Tokens {
    keys: JwkSet,
    audience: String,
    issuer: Option<String>,
    name_claim: String,
    roles_claim: String,
}

/// Signatures that can be checked with a public key. Those with a shared secret are not among them:
/// a public key would pass for one.
static RSA: [(Algorithm, &sign::RsaParameters); 6] = [
    (Algorithm::RS256, &sign::RSA_PKCS1_2048_8192_SHA256),
    (Algorithm::RS384, &sign::RSA_PKCS1_2048_8192_SHA384),
    (Algorithm::RS512, &sign::RSA_PKCS1_2048_8192_SHA512),
    (Algorithm::PS256, &sign::RSA_PSS_2048_8192_SHA256),
    (Algorithm::PS384, &sign::RSA_PSS_2048_8192_SHA384),
    (Algorithm::PS512, &sign::RSA_PSS_2048_8192_SHA512),
];
static OTHERS: [(Algorithm, &dyn sign::VerificationAlgorithm); 3] = [
    (Algorithm::ES256, &sign::ECDSA_P256_SHA256_FIXED),
    (Algorithm::ES384, &sign::ECDSA_P384_SHA384_FIXED),
    (Algorithm::EdDSA, &sign::ED25519),
];

static PROVIDER: CryptoProvider = CryptoProvider {
    signer_factory: |_, _| Err(ErrorKind::InvalidAlgorithm.into()),
    verifier_factory: |algorithm, key| {
        Ok(Box::new(Verifier { algorithm: *algorithm, key: key.clone() }) as Box<dyn JwtVerifier>)
    },
    key_utils: KeyUtils::new_unimplemented(),
};
static INSTALLED: Once = Once::new();

impl Tokens {
    /// With the keys of a file.
    ///
    /// # Errors
    /// It has none, for people.
    pub(crate) fn new(options: &Options, file: &[u8]) -> Result<Self, String> {
        INSTALLED.call_once(|| {
            PROVIDER.install_default().expect("nobody else installs one");
        });
        let keys: JwkSet = serde_json::from_slice(file).map_err(|error| error.to_string())?;
        if keys.keys.is_empty() {
            return Err("it has no keys".to_owned());
        }
        Ok(Self {
            keys,
            audience: options.token_audience.clone().unwrap_or_default(),
            issuer: options.token_issuer.clone(),
            name_claim: options.token_name_claim.clone(),
            roles_claim: options.token_roles_claim.clone(),
        })
    }

    /// The bearer of a token that is valid at `now_s`, in seconds since 1970.
    ///
    /// # Errors
    /// Why it is not taken, for people. Nothing of the token is repeated.
    pub(crate) fn check(&self, token: &str, now_s: u64) -> Result<Bearer, String> {
        let header = jsonwebtoken::decode_header(token).map_err(|_| "it is no token".to_owned())?;
        let rsa = RSA.iter().map(|(algorithm, _)| algorithm);
        let mut taken = rsa.chain(OTHERS.iter().map(|(algorithm, _)| algorithm));
        if !taken.any(|algorithm| *algorithm == header.alg) {
            return Err(format!("it is signed with {:?}, which is not taken", header.alg));
        }
        let key = match &header.kid {
            Some(id) => self.keys.find(id),
            None => self.keys.keys.first().filter(|_| self.keys.keys.len() == 1),
        };
        let jwk = key.ok_or("it is signed with a key that access.jwks_file doesn't have")?;
        let key = DecodingKey::from_jwk(jwk).map_err(|error| format!("its key: {error}"))?;
        let mut wanted = Validation::new(header.alg);
        wanted.set_audience(&[&self.audience]);
        wanted.set_required_spec_claims(&["exp", "aud"]);
        // The library would use this node's own clock, which may be wrong.
        (wanted.validate_exp, wanted.validate_nbf) = (false, false);
        if let Some(issuer) = &self.issuer {
            wanted.set_issuer(&[issuer]);
            // The library compares only claims that are there.
            wanted.required_spec_claims.insert("iss".to_owned());
        }
        let checked = jsonwebtoken::decode::<Map<String, Value>>(token, &key, &wanted);
        let claims = checked.map_err(|error| said(&error))?.claims;
        let name = claims.get(&self.name_claim).and_then(Value::as_str).unwrap_or_default();
        if name.is_empty() {
            return Err(format!("its claim {} names nobody", self.name_claim));
        }
        let until = claims.get("exp").and_then(Value::as_f64).unwrap_or_default() as u64;
        if until <= now_s {
            return Err("it has expired: get a new one".to_owned());
        }
        if let Some(from) = claims.get("nbf") {
            let from = from.as_f64().ok_or("its claim nbf is not a number")? as u64;
            if from > now_s.saturating_add(LEEWAY_S) {
                return Err("it is not valid yet".to_owned());
            }
        }
        let (roles, key) = (self.roles(&claims), jwk.algorithm.clone());
        Ok(Bearer { name: name.to_owned(), roles, until, key })
    }

    /// Whether the file has this public key.
    pub(crate) fn has_key(&self, key: &AlgorithmParameters) -> bool {
        self.keys.keys.iter().any(|jwk| jwk.algorithm == *key)
    }

    /// A list, or words.
    fn roles(&self, claims: &Map<String, Value>) -> Vec<String> {
        let texts = |values: &Vec<Value>| {
            values.iter().filter_map(Value::as_str).map(str::to_owned).collect::<Vec<_>>()
        };
        let mut roles = match claims.get(&self.roles_claim) {
            Some(Value::Array(values)) => texts(values),
            Some(Value::String(words)) => words.split_whitespace().map(str::to_owned).collect(),
            None | Some(Value::Null | Value::Bool(_) | Value::Number(_) | Value::Object(_)) => {
                Vec::new()
            }
        };
        roles.sort_unstable();
        roles.dedup();
        roles
    }
}

fn said(error: &jsonwebtoken::errors::Error) -> String {
    let kind = error.kind();
    let text = if matches!(kind, ErrorKind::InvalidAudience) {
        "it is meant for others than access.token_audience"
    } else if matches!(kind, ErrorKind::InvalidIssuer) {
        "it comes from others than access.token_issuer"
    } else if matches!(kind, ErrorKind::InvalidSignature) {
        "its signature is wrong"
    } else {
        "it can't be read, or lacks a claim (exp, aud, and iss with access.token_issuer)"
    };
    text.to_owned()
}

/// Checks one signature.
struct Verifier {
    algorithm: Algorithm,
    key: DecodingKey,
}

impl JwtVerifier for Verifier {
    fn algorithm(&self) -> Algorithm {
        self.algorithm
    }
}

impl signature::Verifier<Vec<u8>> for Verifier {
    fn verify(&self, message: &[u8], signature: &Vec<u8>) -> Result<(), signature::Error> {
        let rsa = RSA.iter().find(|(algorithm, _)| *algorithm == self.algorithm);
        let other = OTHERS.iter().find(|(algorithm, _)| *algorithm == self.algorithm);
        let checked = match (self.key.kind(), rsa, other) {
            (DecodingKeyKind::RsaModulusExponent { n, e }, Some((_, rsa)), None) => {
                sign::RsaPublicKeyComponents { n, e }.verify(rsa, message, signature)
            }
            (DecodingKeyKind::SecretOrDer(key), None, Some((_, other))) => {
                UnparsedPublicKey::new(*other, key).verify(message, signature)
            }
            // A key of another family.
            (_, _, _) => return Err(signature::Error::new()),
        };
        checked.map_err(|_| signature::Error::new())
    }
}

#[cfg(test)]
#[path = "tokens_test.rs"]
mod tests;
