use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use serde_json::json;

use super::*;
use crate::keys::parse_keys;

const NOW_S: u64 = 1_700_000_000;

/// A test issuer that signs tokens with an ECDSA key.
struct Issuer {
    pair: EcdsaKeyPair,
    random: SystemRandom,
}

impl Issuer {
    fn new() -> Self {
        let random = SystemRandom::new();
        let scheme = &ECDSA_P256_SHA256_FIXED_SIGNING;
        let key = EcdsaKeyPair::generate_pkcs8(scheme, &random).expect("key generation succeeds");
        let pair =
            EcdsaKeyPair::from_pkcs8(scheme, key.as_ref(), &random).expect("the key is valid");
        Self { pair, random }
    }

    fn keys(&self) -> Vec<Jwk> {
        let (x, y) = self.pair.public_key().as_ref()[1..].split_at(32);
        let (x, y) = (URL_SAFE_NO_PAD.encode(x), URL_SAFE_NO_PAD.encode(y));
        let key = json!({ "kty": "EC", "crv": "P-256", "kid": "one", "x": x, "y": y });
        parse_keys(json!({ "keys": [key] }).to_string().as_bytes()).expect("the JWKS is valid")
    }

    fn token(&self, header: &Value, claims: &Value) -> String {
        let encoded = |part: &Value| URL_SAFE_NO_PAD.encode(part.to_string());
        let message = format!("{}.{}", encoded(header), encoded(claims));
        let signed = self.pair.sign(&self.random, message.as_bytes()).expect("signing succeeds");
        format!("{message}.{}", URL_SAFE_NO_PAD.encode(signed))
    }
}

fn verifier() -> TokenVerifier {
    let options = crate::Options {
        token_audience: Some(crate::Audiences::Many(vec!["console".into(), "kontiki".into()])),
        token_issuer: Some("https://issuer".to_owned()),
        ..crate::Options::default()
    };
    TokenVerifier::new("", &options.all_issuers()[""])
}

fn header() -> Value {
    json!({ "alg": "ES256", "kid": "one" })
}

fn claims() -> Value {
    json!({
        "sub": "ann", "aud": "kontiki", "iss": "https://issuer", "exp": 4_102_444_800_u64,
        "roles": ["reader", "crew", "reader"],
    })
}

#[test]
fn a_valid_token_yields_its_user_and_roles() {
    let issuer = Issuer::new();
    let (tokens, keys) = (verifier(), issuer.keys());
    let bearer = tokens
        .check(&keys, &issuer.token(&header(), &claims()), NOW_S)
        .expect("the token is valid");
    let roles = vec!["crew".to_owned(), "reader".to_owned()];
    let key = keys[0].algorithm.clone();
    assert_eq!(
        bearer,
        VerifiedToken { name: "ann".to_owned(), roles, expires_s: 4_102_444_800, key }
    );
}

#[test]
fn invalid_tokens_are_rejected_with_the_reason() {
    let issuer = Issuer::new();
    let (tokens, keys) = (verifier(), issuer.keys());
    let rejection = |header: &Value, key: &str, value: Value| {
        let mut claims = claims();
        claims[key] = value;
        tokens
            .check(&keys, &issuer.token(header, &claims), NOW_S)
            .expect_err("the token is invalid")
    };
    assert!(rejection(&header(), "exp", json!(1_000_000)).contains("expired"));
    assert!(rejection(&header(), "exp", Value::Null).contains("set claim exp"));
    assert!(rejection(&header(), "nbf", json!("soon")).contains("not a number"));
    for (claim, setting) in [("aud", "access.token_audience"), ("iss", "access.token_issuer")] {
        for (value, shown) in [(json!("others\n"), r#"is "others\n""#), (Value::Null, "is missing")]
        {
            let reason = rejection(&header(), claim, value);
            assert!(reason.contains(setting) && reason.contains(shown), "{reason}");
        }
    }
    let reason = rejection(&json!({ "alg": "ES512", "kid": "one" }), "sub", json!("ann"));
    assert!(reason.contains("\"ES512\"") && reason.contains("ES384, EdDSA"), "{reason}");
    assert!(rejection(&header(), "sub", json!("")).contains("claim sub is missing or empty"));
    let unknown = json!({ "alg": "ES256", "kid": "two" });
    assert!(rejection(&unknown, "sub", json!("ann")).contains("jwks_file"));
    // HMAC must be rejected, or the public key could be used as the shared secret.
    let shared = json!({ "alg": "HS256", "kid": "one" });
    assert!(rejection(&shared, "sub", json!("ann")).contains("not supported"));
    assert!(tokens.check(&keys, "nonsense", NOW_S).is_err());
    let foreign_token = Issuer::new().token(&header(), &claims());
    assert!(
        tokens
            .check(&keys, &foreign_token, NOW_S)
            .expect_err("signed with another key")
            .contains("signature")
    );
}

#[test]
fn keys_that_share_an_id_or_have_none_are_all_tried() {
    let issuer = Issuer::new();
    let keys = [Issuer::new().keys(), issuer.keys(), Issuer::new().keys()].concat();
    for header in [header(), json!({ "alg": "ES256" })] {
        let bearer = verifier().check(&keys, &issuer.token(&header, &claims()), NOW_S).unwrap();
        assert_eq!(bearer.key, keys[1].algorithm);
    }
}

#[test]
fn validity_depends_on_the_given_time_and_not_on_the_system_clock() {
    let issuer = Issuer::new();
    let (tokens, keys) = (verifier(), issuer.keys());
    for from in [1_000_000_u64, 4_000_000_000] {
        let mut claims = claims();
        claims["nbf"] = json!(from);
        claims["exp"] = json!(from + 600);
        let token = issuer.token(&header(), &claims);
        assert!(
            tokens
                .check(&keys, &token, from - 61)
                .expect_err("too early")
                .contains("not valid yet")
        );
        assert!(tokens.check(&keys, &token, from - 60).is_ok());
        assert!(tokens.check(&keys, &token, from + 599).is_ok());
        assert!(tokens.check(&keys, &token, from + 600).expect_err("too late").contains("expired"));
    }
}
