//! Reads the public keys of a token issuer (JWKS, RFC 7517), as real providers publish them.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::jwk::Jwk;
use serde::Deserialize;
use serde_json::{Value, json};

/// The types of the keys that can verify a token.
pub(crate) const KEY_TYPES: &str = "RSA with 2,048 to 8,192 bits, P-256, P-384 or Ed25519";

#[derive(Deserialize)]
struct KeySet {
    keys: Vec<Value>,
}

/// Returns the keys of a JWKS that can verify a token. The others do not invalidate the set (RFC
/// 7517, section 5).
pub(crate) fn parse_keys(document: &[u8]) -> Result<Vec<Jwk>, String> {
    let set: KeySet = serde_json::from_slice(document).map_err(|error| error.to_string())?;
    Ok(set.keys.iter().filter_map(signing_key).collect())
}

/// Returns the keys that may have signed a token with this key id. Ids are optional on both sides,
/// and need not be unique.
pub(crate) fn candidates<'a>(
    keys: &'a [Jwk],
    id: Option<&'a str>,
) -> impl Iterator<Item = &'a Jwk> {
    keys.iter().filter(move |key| key.common.key_id.as_deref().zip(id).is_none_or(|(a, b)| a == b))
}

/// Returns a key in the form that RFC 7518 requires. Some providers pad their Base64, use its
/// standard alphabet, or write numbers as Java does: with a sign byte, or without leading zeros.
fn signing_key(key: &Value) -> Option<Jwk> {
    let number = |name: &str| {
        let text = key[name].as_str()?.replace('+', "-").replace('/', "_");
        let bytes = URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()?;
        Some(Vec::from_iter(bytes.into_iter().skip_while(|byte| *byte == 0)))
    };
    let fixed = |name: &str, length: usize| {
        let bytes = number(name)?;
        Some(URL_SAFE_NO_PAD.encode([vec![0; length.checked_sub(bytes.len())?], bytes].concat()))
    };
    let mut plain = match (key["kty"].as_str()?, key["crv"].as_str()) {
        _ if key["use"] == "enc" => return None,
        ("RSA", _) => {
            let modulus = number("n").filter(|bytes| (256..=1_024).contains(&bytes.len()))?;
            let [n, e] = [modulus, number("e")?].map(|bytes| URL_SAFE_NO_PAD.encode(bytes));
            json!({ "n": n, "e": e })
        }
        ("EC", Some(crv @ ("P-256" | "P-384"))) => {
            let length = if crv == "P-256" { 32 } else { 48 };
            json!({ "crv": crv, "x": fixed("x", length)?, "y": fixed("y", length)? })
        }
        ("OKP", Some(crv @ "Ed25519")) => json!({ "crv": crv, "x": fixed("x", 32)? }),
        _ => return None,
    };
    (plain["kty"], plain["kid"]) = (key["kty"].clone(), key["kid"].clone());
    serde_json::from_value(plain).ok()
}

#[cfg(test)]
mod tests {
    use base64::engine::general_purpose::STANDARD;

    use super::*;

    fn parse(keys: &[Value]) -> Vec<Jwk> {
        parse_keys(json!({ "keys": keys }).to_string().as_bytes()).unwrap()
    }

    fn rsa(n: &str) -> Value {
        json!({ "kty": "RSA", "kid": "a", "e": "AQAB", "n": n })
    }

    #[test]
    fn each_form_of_a_number_gives_the_same_key() {
        let modulus = [0xfb; 256];
        let expected = parse(&[rsa(&URL_SAFE_NO_PAD.encode(modulus))]);
        assert_eq!(expected.len(), 1);
        let signed = [&[0][..], &modulus].concat();
        for n in [URL_SAFE_NO_PAD.encode(&signed), STANDARD.encode(signed)] {
            assert_eq!(parse(&[rsa(&n)]), expected, "{n}");
        }
        let point = |zeros: usize| {
            let x = STANDARD.encode([vec![0; zeros], vec![0xfb; 31]].concat());
            parse(&[json!({ "kty": "EC", "crv": "P-256", "x": x, "y": x })])
        };
        assert_eq!(point(1).len(), 1);
        assert_eq!([point(0), point(2)], [point(1), point(1)]);
    }

    #[test]
    fn unusable_keys_are_skipped() {
        let usable = rsa(&URL_SAFE_NO_PAD.encode([0xfb; 256]));
        let mut for_encryption = usable.clone();
        for_encryption["use"] = json!("enc");
        let keys = [
            for_encryption,
            rsa(&URL_SAFE_NO_PAD.encode([0xfb; 128])),
            json!({ "kty": "RSA", "x5c": ["AA"] }),
            json!({ "kty": "EC", "crv": "secp256k1", "x": "AA", "y": "AA" }),
            json!({ "kty": "oct", "k": "AA" }),
            json!(7),
            usable.clone(),
        ];
        assert_eq!(parse(&keys), parse(&[usable]));
        assert!(parse_keys(b"keys").is_err());
    }
}
