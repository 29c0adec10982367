//! Verifies bearer tokens (JWT, RFC 7519) of one issuer.

use std::sync::Once;

use jsonwebtoken::crypto::{CryptoProvider, JwtVerifier, KeyUtils};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::{AlgorithmParameters, Jwk, JwkSet};
use jsonwebtoken::{Algorithm, DecodingKey, DecodingKeyKind, Validation, signature};
use ring::signature::{self as sign, UnparsedPublicKey};
use serde_json::{Map, Value};

use crate::IssuerOptions;
use crate::claims::{ClaimPaths, DENY_ONLY, UNKNOWN_ROLES};

/// Allowed clock skew, in seconds, when checking a token's `nbf` claim.
const LEEWAY_S: u64 = 60;

/// The user and roles from a verified token.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct VerifiedToken {
    pub(crate) name: String,
    pub(crate) roles: Vec<String>,
    /// Those of `roles` that are words of a longer string.
    pub(crate) words: Vec<String>,
    /// Expiry, in Unix seconds.
    pub(crate) expires_s: u64,
    /// The public key that verified the token.
    pub(crate) key: AlgorithmParameters,
}

/// Verifies tokens against the configured audience and issuer.
#[derive(Debug)]
pub(crate) struct TokenVerifier {
    /// The name of a further issuer; otherwise empty.
    pub(crate) name: String,
    audience: String,
    pub(crate) issuer: Option<String>,
    paths: ClaimPaths,
}

/// The supported RSA algorithms. HMAC algorithms are deliberately unsupported: a public key could
/// be used as the shared secret.
static RSA: [(Algorithm, &sign::RsaParameters); 6] = [
    (Algorithm::RS256, &sign::RSA_PKCS1_2048_8192_SHA256),
    (Algorithm::RS384, &sign::RSA_PKCS1_2048_8192_SHA384),
    (Algorithm::RS512, &sign::RSA_PKCS1_2048_8192_SHA512),
    (Algorithm::PS256, &sign::RSA_PSS_2048_8192_SHA256),
    (Algorithm::PS384, &sign::RSA_PSS_2048_8192_SHA384),
    (Algorithm::PS512, &sign::RSA_PSS_2048_8192_SHA512),
];
static ELLIPTIC: [(Algorithm, &dyn sign::VerificationAlgorithm); 3] = [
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

/// Parses a JWKS, which must have a key.
pub(crate) fn parse_keys(document: &[u8]) -> Result<Vec<Jwk>, String> {
    let set: JwkSet = serde_json::from_slice(document).map_err(|error| error.to_string())?;
    if set.keys.is_empty() { Err("it contains no keys".to_owned()) } else { Ok(set.keys) }
}

/// Returns the key with the id in a token's header. An issuer's only key needs no id.
pub(crate) fn find_key<'a>(keys: &'a [Jwk], id: Option<&str>) -> Option<&'a Jwk> {
    match id {
        Some(_) => keys.iter().find(|key| key.common.key_id.as_deref() == id),
        None => keys.first().filter(|_| keys.len() == 1),
    }
}

impl TokenVerifier {
    pub(crate) fn new(name: &str, options: &IssuerOptions) -> Self {
        INSTALLED.call_once(|| {
            PROVIDER.install_default().expect("no other JWT crypto provider is installed");
        });
        Self {
            name: name.to_owned(),
            audience: options.audience.clone().unwrap_or_default(),
            issuer: options.issuer.clone(),
            paths: ClaimPaths::new(options),
        }
    }

    /// Verifies a token at the time `now_s`, in Unix seconds.
    ///
    /// # Errors
    /// Fails with a human-readable reason, which never quotes the token.
    pub(crate) fn check(
        &self,
        keys: &[Jwk],
        token: &str,
        now_s: u64,
    ) -> Result<VerifiedToken, String> {
        let header =
            jsonwebtoken::decode_header(token).map_err(|_| "not a well-formed JWT".to_owned())?;
        let rsa = RSA.iter().map(|(algorithm, _)| algorithm);
        let mut supported = rsa.chain(ELLIPTIC.iter().map(|(algorithm, _)| algorithm));
        if !supported.any(|algorithm| *algorithm == header.alg) {
            return Err(format!("signature algorithm {:?} is not supported", header.alg));
        }
        let jwk = find_key(keys, header.kid.as_deref())
            .ok_or("the signing key is not in the issuer's jwks_file, or at its jwks_uri")?;
        let key =
            DecodingKey::from_jwk(jwk).map_err(|error| format!("unusable signing key: {error}"))?;
        let mut validation = Validation::new(header.alg);
        validation.set_audience(&[&self.audience]);
        validation.set_required_spec_claims(&["exp", "aud"]);
        // Turn off the time checks of `jsonwebtoken`: they use this node's clock, which may be
        // wrong.
        (validation.validate_exp, validation.validate_nbf) = (false, false);
        if let Some(issuer) = &self.issuer {
            validation.set_issuer(&[issuer]);
            // `jsonwebtoken` accepts a token without an issuer unless that claim is marked as
            // required.
            validation.required_spec_claims.insert("iss".to_owned());
        }
        let checked = jsonwebtoken::decode::<Map<String, Value>>(token, &key, &validation);
        let claims = checked.map_err(|error| self.describe_error(&error))?.claims;
        let name = self.paths.name(&claims)?;
        let expires_s = claims.get("exp").and_then(Value::as_f64).unwrap_or_default() as u64;
        if expires_s <= now_s {
            return Err("it has expired; get a new token".to_owned());
        }
        if let Some(not_before) = claims.get("nbf") {
            let not_before = not_before.as_f64().ok_or("claim nbf is not a number")? as u64;
            if not_before > now_s.saturating_add(LEEWAY_S) {
                return Err("not valid yet (claim nbf)".to_owned());
            }
        }
        let claimed = self.paths.roles(&claims);
        let mut roles: Vec<_> = claimed.names.iter().map(|role| self.with_prefix(role)).collect();
        let strings = claimed.split.iter();
        roles.extend(strings.clone().map(|it| format!("{DENY_ONLY}{}", self.with_prefix(it))));
        let words = strings.flat_map(|it| it.split_whitespace()).map(|it| self.with_prefix(it));
        let words = words.collect();
        roles.extend(self.paths.omits_roles(&claims).then(|| UNKNOWN_ROLES.to_owned()));
        let (name, key) = (self.with_prefix(name), jwk.algorithm.clone());
        Ok(VerifiedToken { name, roles, words, expires_s, key })
    }

    fn with_prefix(&self, name: &str) -> String {
        if self.name.is_empty() { name.to_owned() } else { format!("{}:{name}", self.name) }
    }

    fn describe_error(&self, error: &jsonwebtoken::errors::Error) -> String {
        let kind = error.kind();
        let text = if matches!(kind, ErrorKind::InvalidAudience) {
            if !self.name.is_empty() {
                return format!(
                    "the audience does not match access.issuers.{}.audience",
                    self.name
                );
            }
            "the audience does not match access.token_audience"
        } else if matches!(kind, ErrorKind::InvalidIssuer) {
            "the issuer does not match access.token_issuer"
        } else if matches!(kind, ErrorKind::InvalidSignature) {
            "signature verification failed"
        } else {
            "malformed, or missing a required claim (exp, aud, and iss if an issuer is set)"
        };
        text.to_owned()
    }
}

/// Verifies signatures with one algorithm and key.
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
        let other = ELLIPTIC.iter().find(|(algorithm, _)| *algorithm == self.algorithm);
        let checked = match (self.key.kind(), rsa, other) {
            (DecodingKeyKind::RsaModulusExponent { n, e }, Some((_, rsa)), None) => {
                sign::RsaPublicKeyComponents { n, e }.verify(rsa, message, signature)
            }
            (DecodingKeyKind::SecretOrDer(key), None, Some((_, other))) => {
                UnparsedPublicKey::new(*other, key).verify(message, signature)
            }
            // The key type does not match the algorithm.
            (_, _, _) => return Err(signature::Error::new()),
        };
        checked.map_err(|_| signature::Error::new())
    }
}

#[cfg(test)]
mod tests;
