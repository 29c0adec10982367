//! AWS Signature Version 4, in the `Authorization` header or in a presigned URL.
//!
//! <https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_sigv-create-signed-request.html>

mod canonical;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use chrono::{DateTime, NaiveDateTime};
use http::request::Parts;
use ring::{digest, hmac};
use subtle::ConstantTimeEq as _;

use crate::fault::{Code, Fault};
use crate::wire::query;
use crate::wire::text::hex;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const TIME: &str = "%Y%m%dT%H%M%SZ";
/// Maximum clock skew between client and cluster.
const SKEW_S: i64 = 15 * 60;
/// Maximum validity period of a presigned URL.
const EXPIRES_S_MAX: i64 = 7 * 24 * 3_600;
/// Maximum length of a credential: the access key ID and the scope.
const CREDENTIAL_BYTES_MAX: usize = 256;

/// The signature parameters of a request.
pub(crate) struct Signature {
    /// The request's credential string: `KEY/DATE/REGION/SERVICE/aws4_request`.
    credential: String,
    /// The signed header names, separated by semicolons.
    headers: String,
    time: String,
    valid_s: i64,
    hex_value: String,
}

impl Signature {
    pub(crate) fn from_request(head: &Parts) -> Result<Self, Fault> {
        let signature = match head.headers.get("authorization") {
            Some(value) => Self::from_header(head, value.to_str().unwrap_or_default())?,
            None => Self::from_query(head.uri.query().unwrap_or_default())?,
        };
        let names = || signature.headers.split(';');
        // Require sorted, lower-case header names. This excludes duplicates, which would make a
        // small request expensive to verify.
        let has_capitals = signature.headers.bytes().any(|byte| byte.is_ascii_uppercase());
        if has_capitals || !names().is_sorted_by(|one, next| one < next) {
            return Err(incomplete("SignedHeaders in lower case and ascending order"));
        }
        // With an unsigned `X-Amz-Target`, a captured request could be replayed as another action.
        for name in ["host", "x-amz-target"] {
            if head.headers.contains_key(name) && names().all(|signed| signed != name) {
                return Err(incomplete(&format!("{name} among the SignedHeaders")));
            }
        }
        Ok(signature)
    }

    fn from_header(head: &Parts, value: &str) -> Result<Self, Fault> {
        let fields = value.strip_prefix(ALGORITHM).ok_or_else(|| incomplete(ALGORITHM))?;
        let field = |name: &str| {
            let mut all = fields.split(',').filter_map(|field| field.trim().split_once('='));
            let found = all.find(|(known, _)| *known == name);
            found.map(|(_, value)| value.to_owned()).ok_or_else(|| incomplete(name))
        };
        let header = |name| head.headers.get(name).and_then(|value| value.to_str().ok());
        let time = header("x-amz-date").map(str::to_owned).or_else(|| {
            let date = DateTime::parse_from_rfc2822(header("date")?).ok()?;
            Some(date.naive_utc().format(TIME).to_string())
        });
        Ok(Self {
            credential: field("Credential")?,
            headers: field("SignedHeaders")?,
            hex_value: field("Signature")?,
            time: time.ok_or_else(|| incomplete("the X-Amz-Date header"))?,
            valid_s: SKEW_S,
        })
    }

    fn from_query(query: &str) -> Result<Self, Fault> {
        let query = Bytes::copy_from_slice(query.as_bytes());
        let field = |name: &str| {
            let found = query::pairs(&query).find(|(known, _)| known == name);
            let text = found.map(|(_, value)| String::from_utf8_lossy(&value).into_owned());
            text.ok_or_else(|| incomplete(name))
        };
        if field("X-Amz-Algorithm").as_deref() != Ok(ALGORITHM) {
            return Err(Code::MissingAuthenticationToken.with(
                "The request must be signed with Signature Version 4 and a user's access key.",
            ));
        }
        let valid_s = field("X-Amz-Expires").map_or(Some(SKEW_S), |text| text.parse().ok());
        let valid_s = valid_s.filter(|seconds| (1..=EXPIRES_S_MAX).contains(seconds));
        Ok(Self {
            credential: field("X-Amz-Credential")?,
            headers: field("X-Amz-SignedHeaders")?,
            hex_value: field(canonical::SIGNATURE)?,
            time: field("X-Amz-Date")?,
            valid_s: valid_s
                .ok_or_else(|| incomplete("X-Amz-Expires between 1 second and 7 days"))?,
        })
    }

    /// Returns the access key ID.
    pub(crate) fn access_key_id(&self) -> &str {
        self.credential.split('/').next().unwrap_or_default()
    }

    fn scope(&self) -> &str {
        self.credential.split_once('/').map_or("", |(_, scope)| scope)
    }

    /// Checks that the signature is scoped to SQS or SNS and is currently valid.
    pub(crate) fn check_scope(&self, now_ms: i64) -> Result<(), Fault> {
        let signed = NaiveDateTime::parse_from_str(&self.time, TIME);
        let signed = signed.map_err(|_| incomplete("X-Amz-Date as YYYYMMDDTHHMMSSZ"))?;
        let scope: Vec<&str> = self.scope().splitn(4, '/').collect();
        let today = self.time.get(..8).unwrap_or_default();
        let is_valid_scope =
            matches!(scope[..], [day, _, "sqs" | "sns" | "sts", "aws4_request"] if day == today);
        if !is_valid_scope || self.credential.len() > CREDENTIAL_BYTES_MAX {
            let text = format!(
                "Credential must be KEY/{today}/REGION/SERVICE/aws4_request, where SERVICE is \
                 sqs, sns or sts."
            );
            return Err(Code::SignatureDoesNotMatch.with(text));
        }
        let age_s = now_ms / 1_000 - signed.and_utc().timestamp();
        let (state, side, limit) = match age_s {
            _ if age_s > self.valid_s => ("expired", "before", self.valid_s),
            _ if age_s < -SKEW_S => ("not yet current", "after", SKEW_S),
            _ => return Ok(()),
        };
        Err(Code::SignatureDoesNotMatch.with(format!(
            "Signature {state}: {} is {} seconds {side} the cluster's time; the limit is {limit} \
             seconds. Check the client's clock.",
            self.time,
            age_s.abs()
        )))
    }

    /// Whether the signature is valid for this request and secret key.
    pub(crate) fn matches(&self, head: &Parts, body: &[u8], secret: &str) -> bool {
        self.expected(head, body, secret).as_bytes().ct_eq(self.hex_value.as_bytes()).into()
    }

    /// Computes the expected signature, in hexadecimal.
    pub(crate) fn expected(&self, head: &Parts, body: &[u8], secret: &str) -> String {
        let request = canonical::request(head, &self.headers, body);
        let request = hex(digest::digest(&digest::SHA256, &request));
        let text = format!("{ALGORITHM}\n{}\n{}\n{request}", self.time, self.scope());
        let key = |bytes: &[u8]| hmac::Key::new(hmac::HMAC_SHA256, bytes);
        let derive = |from, part: &str| key(hmac::sign(&from, part.as_bytes()).as_ref());
        let signing = self.scope().split('/').fold(key(format!("AWS4{secret}").as_bytes()), derive);
        hex(hmac::sign(&signing, text.as_bytes()))
    }
}

fn incomplete(needed: &str) -> Fault {
    Code::IncompleteSignature.with(format!("The signature requires {needed}."))
}
