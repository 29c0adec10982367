//! Masks the secrets that URLs can contain: a password, a token as the user name, and the query.

use url::Url;

const MASK: &str = "***";

/// Masks a value that is meant to be a URL, even if it is invalid or has no scheme. A value without
/// secrets is returned unchanged.
pub fn mask_url(text: &str) -> String {
    let Some((scheme, rest)) = text.split_once("://") else {
        return mask_url(&format!("any://{text}")).replacen("any://", "", 1);
    };
    if !rest.contains(['@', '?']) {
        return text.to_owned();
    }
    // An unescaped `/`, `?` or `#` in a password ends the authority before the `@`.
    let login = rest.rsplit_once('@').map_or("", |(login, _)| login);
    let is_ambiguous = login.contains(':') && login.contains(['/', '?', '#', '\\']);
    let Some(mut url) = Url::parse(text).ok().filter(|_| !is_ambiguous) else {
        return format!("{scheme}://{MASK}");
    };
    let parsed = url.clone();
    // The setters fail only without a host, and then there is no user either.
    if url.password().is_some() {
        let _ = url.set_password(Some(MASK));
    } else if !url.username().is_empty() {
        let _ = url.set_username(MASK);
    }
    if url.query().is_some() {
        url.set_query(Some(MASK));
    }
    if url == parsed { text.to_owned() } else { url.into() }
}

/// Applies [`mask_url`] to each word of a message that has `://`.
pub fn mask_urls(text: &str) -> String {
    let is_separator = |c: char| c.is_whitespace() || "\"`<>".contains(c);
    let mask = |word: &str| {
        let Some((before, _)) = word.split_once("://") else { return word.to_owned() };
        let start = before.trim_end_matches(|c: char| c.is_ascii_alphanumeric()).len();
        let end = word.trim_end_matches(|c| is_separator(c) || ".,:;')]\\".contains(c)).len();
        [&word[..start], &mask_url(&word[start..end]), &word[end..]].concat()
    };
    text.split_inclusive(is_separator).map(mask).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_masked_even_in_invalid_urls() {
        for (url, masked) in [
            ("http://ops:tiger@host:4317", "http://ops:***@host:4317/"),
            ("https://tiger@host/a", "https://***@host/a"),
            ("https://host/a?key=tiger", "https://host/a?***"),
            ("http://ops:ti ger@a@host", "http://ops:***@host/"),
            ("http://ops:12/tiger@host", "http://***"),
            ("http://ops:tiger@host:port", "http://***"),
            ("ops:tiger@proxy:3128", "ops:***@proxy:3128"),
        ] {
            assert_eq!(mask_url(url), masked);
        }
    }

    #[test]
    fn a_message_changes_only_where_a_url_has_a_secret() {
        let plain = "use http://host:port, s3://bucket/ann@example, role:ann@example or ://. Why?";
        assert_eq!(mask_urls(plain), plain);
        assert_eq!(
            mask_urls("a=amqp://ann:tiger@host: failed (\"é.https://host/?tiger\")\n"),
            "a=amqp://ann:***@host: failed (\"é.https://host/?***\")\n"
        );
    }
}
