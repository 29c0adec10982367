//! Verifies bearer tokens (JWT, RFC 7519) of one issuer.

use std::sync::Once;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::crypto::{CryptoProvider, JwtVerifier, KeyUtils};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::{AlgorithmParameters, Jwk};
use jsonwebtoken::{Algorithm, DecodingKey, DecodingKeyKind, Validation, signature};
use ring::signature::{self as sign, UnparsedPublicKey};
use serde_json::{Map, Value};

use crate::IssuerOptions;
use crate::claims::{ClaimPaths, DENY_ONLY, UNKNOWN_ROLES};
use crate::keys::{KEY_TYPES, candidates};

/// Allowed clock skew, in seconds, when checking a token's `nbf` claim.
const LEEWAY_S: u64 = 60;

const WRONG_SIGNATURE: &str = "signature verification failed: use a token of the configured issuer \
                               for this audience, or update the issuer's jwks_file";

/// The user and roles from a verified token.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct VerifiedToken {
    pub(crate) name: String,
    pub(crate) roles: Vec<String>,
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
    audiences: Vec<String>,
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

/// Returns the header and the claims of a token, without verifying them.
pub(crate) fn unverified(token: &str) -> Result<(Value, Value), String> {
    let parse = |part| serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok();
    let mut parts = token.split('.').map(parse);
    let reason = "not a well-formed JWT: have the provider issue signed JWTs, not opaque tokens";
    parts.next().flatten().zip(parts.next().flatten()).ok_or_else(|| reason.to_owned())
}

/// Describes a token whose issuer is not configured.
pub(crate) fn issuer_mismatch(claims: &Value) -> String {
    let issuer = quoted(&claims["iss"]);
    format!(
        "its issuer (claim iss) is {issuer}, which must equal access.token_issuer or an issuer in \
         access.issuers"
    )
}

/// Formats a field of a token for an error, with a bounded length and without control characters.
fn quoted(field: &Value) -> String {
    if field.is_null() { "missing".to_owned() } else { format!("{:.200}", field.to_string()) }
}

/// Returns the signature algorithm that a token's header names, if it is supported.
fn algorithm(header: &Value) -> Result<Algorithm, String> {
    let supported = || RSA.iter().map(|it| it.0).chain(ELLIPTIC.iter().map(|it| it.0));
    let named = header["alg"].as_str().and_then(|name| name.parse().ok());
    supported().find(|it| Some(*it) == named).ok_or_else(|| {
        format!(
            "its signature algorithm is {}, which is not supported: have the issuer use one of \
             {:?}",
            quoted(&header["alg"]),
            Vec::from_iter(supported())
        )
    })
}

impl TokenVerifier {
    pub(crate) fn new(name: &str, options: &IssuerOptions) -> Self {
        INSTALLED.call_once(|| {
            PROVIDER.install_default().expect("no other JWT crypto provider is installed");
        });
        Self {
            name: name.to_owned(),
            audiences: options.audience.iter().flat_map(|it| it.as_slice()).cloned().collect(),
            issuer: options.issuer.clone(),
            paths: ClaimPaths::new(options),
        }
    }

    /// Verifies a token at the time `now_s`, in Unix seconds.
    ///
    /// # Errors
    /// Fails with a reason that says what to change. It quotes no part that can log in.
    pub(crate) fn check(
        &self,
        keys: &[Jwk],
        token: &str,
        now_s: u64,
    ) -> Result<VerifiedToken, String> {
        let (header, unverified) = unverified(token)?;
        let mut validation = Validation::new(algorithm(&header)?);
        validation.set_audience(&self.audiences);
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
        let mut checked = Err(format!(
            "its signing key (header kid: {}) is not in the issuer's jwks_file or at its jwks_uri: \
             publish it there, as {KEY_TYPES}",
            quoted(&header["kid"])
        ));
        for jwk in candidates(keys, header["kid"].as_str()) {
            let decode = |key| jsonwebtoken::decode::<Map<String, Value>>(token, &key, &validation);
            match DecodingKey::from_jwk(jwk).and_then(decode) {
                Ok(data) => checked = Ok((data.claims, jwk.algorithm.clone())),
                Err(error) => match self.describe_claims(error.kind(), &unverified) {
                    Some(reason) => return Err(reason),
                    None => checked = checked.map_err(|_| WRONG_SIGNATURE.to_owned()),
                },
            }
        }
        let (claims, key) = checked?;
        let name = self.paths.name(&claims)?;
        let expires_s = claims.get("exp").and_then(Value::as_f64).unwrap_or_default() as u64;
        if expires_s <= now_s {
            return Err("it has expired; get a new token".to_owned());
        }
        if let Some(not_before) = claims.get("nbf") {
            let not_before = not_before.as_f64().ok_or("claim nbf is not a number")? as u64;
            if not_before > now_s.saturating_add(LEEWAY_S) {
                return Err("not valid yet (claim nbf): correct the issuer's clock".to_owned());
            }
        }
        let claimed = self.paths.roles(&claims);
        let mut roles: Vec<_> = claimed.names.iter().map(|role| self.with_prefix(role)).collect();
        let deny_only = claimed.deny_only.iter();
        roles.extend(deny_only.map(|it| format!("{DENY_ONLY}{}", self.with_prefix(it))));
        roles.extend(self.paths.omits_roles(&claims).then(|| UNKNOWN_ROLES.to_owned()));
        Ok(VerifiedToken { name: self.with_prefix(name), roles, expires_s, key })
    }

    fn with_prefix(&self, name: &str) -> String {
        if self.name.is_empty() { name.to_owned() } else { format!("{}:{name}", self.name) }
    }

    /// Describes the claim for which a correctly signed token is refused; `None` for other errors.
    fn describe_claims(&self, error: &ErrorKind, claims: &Value) -> Option<String> {
        let is_missing =
            |name: &str| matches!(error, ErrorKind::MissingRequiredClaim(it) if it == name);
        if matches!(error, ErrorKind::InvalidAudience) || is_missing("aud") {
            let setting = match self.name.as_str() {
                "" => "access.token_audience".to_owned(),
                name => format!("access.issuers.{name}.audience"),
            };
            let audience = quoted(&claims["aud"]);
            Some(format!(
                "its audience (claim aud) is {audience}: have the issuer set an audience that \
                 {setting} lists"
            ))
        } else if matches!(error, ErrorKind::InvalidIssuer) || is_missing("iss") {
            Some(issuer_mismatch(claims))
        } else {
            is_missing("exp").then(|| "it has no expiry: have the issuer set claim exp".to_owned())
        }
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
