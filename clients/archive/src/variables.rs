//! Reads and validates the `AWS_` environment variables.
//!
//! `object_store` accepts any text, and panics later if it is not valid in a URL or header. Errors
//! name the variable but never show its value, which may be a secret in the wrong variable.

use std::ffi::OsString;
use std::time::Duration;

use object_store::ClientConfigKey as ClientKey;
use object_store::aws::AmazonS3ConfigKey as Key;
use reqwest::Url;

use crate::Error;

/// Maximum length of a URL. Together with an object's key, it stays below the HTTP client's limit.
const URL_BYTES_MAX: usize = 2_048;
/// Maximum value of a timeout. Much larger ones overflow in the HTTP client.
const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 3_600);
const TIMEOUTS: [Key; 5] = [
    Key::Client(ClientKey::ConnectTimeout),
    Key::Client(ClientKey::ReadTimeout),
    Key::Client(ClientKey::PoolIdleTimeout),
    Key::Client(ClientKey::Http2KeepAliveInterval),
    Key::Client(ClientKey::Http2KeepAliveTimeout),
];

/// A validated variable. It does not implement `Debug`, because the value may be a secret.
pub(crate) struct Variable {
    pub(crate) name: String,
    pub(crate) key: Key,
    pub(crate) value: String,
}

/// Returns the variables that configure the S3 client. Surrounding whitespace, such as the line end
/// of a secret's file, is removed, and empty variables are omitted.
pub(crate) fn read(
    environment: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<Vec<Variable>, Error> {
    let mut variables = Vec::new();
    let mut empty_endpoint = None;
    for (name, value) in environment {
        let Some(name) = name.to_str().filter(|name| name.starts_with("AWS_")) else { continue };
        let Ok(key) = name.to_ascii_lowercase().parse::<Key>() else { continue };
        let invalid = |rule: &str| Error::Target(format!("{name} {rule}"));
        let value = value.to_str().ok_or_else(|| invalid("must be valid UTF-8"))?.trim();
        if !value.is_empty() {
            let value = normalize(key, value).map_err(invalid)?;
            variables.push(Variable { name: name.to_owned(), key, value });
        } else if is_endpoint(key) {
            empty_endpoint = Some(name.to_owned());
        }
    }
    // Without another endpoint, the backup would go to Amazon instead of the intended store.
    if let Some(name) = empty_endpoint
        && !variables.iter().any(|variable| is_endpoint(variable.key))
    {
        return Err(Error::Target(format!("{name} is empty: set it to a URL, or unset it")));
    }
    Ok(variables)
}

fn is_endpoint(key: Key) -> bool {
    matches!(key, Key::Endpoint | Key::S3Endpoint)
}

/// Returns the value to give to the client, or the rule that it violates.
fn normalize(key: Key, value: &str) -> Result<String, &'static str> {
    if key != Key::Client(ClientKey::ProxyCaCertificate) && value.contains(char::is_control) {
        return Err("must be one line without control characters");
    }
    if matches!(key, Key::Endpoint | Key::S3Endpoint | Key::MetadataEndpoint | Key::StsEndpoint) {
        let url = parse_url(value).filter(|url| url.query().is_none()).ok_or(
            "must be unset, or a URL such as https://host:9000 without a user name or query",
        )?;
        return Ok(url.as_str().trim_end_matches('/').to_owned());
    }
    if key == Key::ContainerCredentialsFullUri {
        return parse_url(value).map(String::from).ok_or("must be a URL such as http://host/path");
    }
    let (is_valid, rule) = if matches!(key, Key::Region | Key::DefaultRegion) {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        let is_host = parse_url(&format!("https://s3.{value}.invalid")).is_some();
        (is_host && value.bytes().all(is_allowed), "must be a region such as eu-north-1")
    } else if key == Key::ContainerCredentialsRelativeUri {
        let is_path = value.len() <= URL_BYTES_MAX && value.parse::<http::Uri>().is_ok();
        (is_path && value.starts_with('/'), "must be the path of a URL, starting with /")
    } else if matches!(key, Key::RoleArn | Key::RoleSessionName) {
        (value.len() <= URL_BYTES_MAX, "must have at most 2048 bytes")
    } else if TIMEOUTS.contains(&key) {
        let is_valid = humantime::parse_duration(value).is_ok_and(|time| time <= TIMEOUT_MAX);
        (is_valid, "must be a duration such as 30s, and at most 24h")
    } else if key == Key::Client(ClientKey::Http2MaxFrameSize) {
        let is_valid = value.parse::<u32>().is_ok_and(|size| (1 << 14..1 << 24).contains(&size));
        (is_valid, "must be from 16384 to 16777215")
    } else {
        (true, "")
    };
    if is_valid { Ok(value.to_owned()) } else { Err(rule) }
}

/// Parses an HTTP URL. The client passes URLs through two parsers, so both must accept it.
pub(crate) fn parse_url(text: &str) -> Option<Url> {
    let url = Url::parse(text).ok()?;
    let is_valid = matches!(url.scheme(), "http" | "https")
        && url.username().is_empty()
        && url.password().is_none()
        && url.fragment().is_none()
        && url.as_str().len() <= URL_BYTES_MAX
        && url.as_str().parse::<http::Uri>().is_ok();
    is_valid.then_some(url)
}
