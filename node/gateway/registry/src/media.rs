//! The media types of requests and responses. All of them are JSON.

use http::{HeaderMap, header};

/// The type of a response to a client without a preference.
pub(crate) const DEFAULT: &str = "application/vnd.schemaregistry.v1+json";
/// The types of responses, most preferred first.
const TYPES: [&str; 3] = [DEFAULT, "application/vnd.schemaregistry+json", "application/json"];

/// Returns the response type that the `Accept` header rates highest; `None` if it allows none.
pub(crate) fn negotiate(headers: &HeaderMap) -> Option<&'static str> {
    let values = headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok());
    let mut ranges = values.flat_map(|value| value.split(',')).filter(|it| !it.trim().is_empty());
    let Some(first) = ranges.next() else { return Some(DEFAULT) };
    let offers = std::iter::once(first).chain(ranges).filter_map(offer);
    offers.reduce(|best, next| if next.1 > best.1 { next } else { best }).map(|(name, _)| name)
}

/// Returns the response type that one media range selects, and the range's quality.
fn offer(range: &str) -> Option<(&'static str, f32)> {
    let mut parts = range.split(';').map(str::trim);
    let name = parts.next()?;
    let quality = parts.find_map(|part| part.strip_prefix("q=")?.parse::<f32>().ok());
    // Java's HTTP client sends a bare `*`.
    let is_wildcard = name.starts_with('*') || name.eq_ignore_ascii_case("application/*");
    let selected = TYPES.into_iter().find(|each| is_wildcard || each.eq_ignore_ascii_case(name))?;
    Some((selected, quality.unwrap_or(1.0))).filter(|(_, quality)| *quality > 0.0)
}

/// Whether the `Content-Type` header is absent, or names a type that is read as JSON.
pub(crate) fn is_readable(headers: &HeaderMap) -> bool {
    let Some(value) = headers.get(header::CONTENT_TYPE) else { return true };
    let name = value.to_str().unwrap_or_default().split(';').next().unwrap_or_default().trim();
    TYPES.into_iter().chain(["application/octet-stream"]).any(|it| it.eq_ignore_ascii_case(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_best_rated_supported_type_is_chosen() {
        assert_eq!(negotiate(&HeaderMap::new()), Some(DEFAULT));
        for (accept, expected) in [
            ("", Some(DEFAULT)),
            ("Application/JSON", Some("application/json")),
            ("application/json, application/vnd.schemaregistry+json", Some("application/json")),
            ("application/json;q=0.4, application/*;q=0.5", Some(DEFAULT)),
            ("text/html, *; q=.2", Some(DEFAULT)),
            ("application/json;q=0", None),
            ("text/*, application/xml", None),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(header::ACCEPT, accept.parse().unwrap());
            assert_eq!(negotiate(&headers), expected, "{accept}");
        }
    }
}
