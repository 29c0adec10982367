//! Tests of the mode, host and origin checks.

use http::{HeaderName, HeaderValue};

use super::*;

fn refused(needed: Mode, mode: Mode, headers: &[(&'static str, &'static str)]) -> Option<String> {
    let headers = headers
        .iter()
        .map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)));
    let allowed = ["Console.example".to_owned(), "*.svc.example".to_owned()];
    refusal(needed, mode, &allowed, &headers.collect())
}

#[test]
fn each_mode_includes_only_the_ones_before_it() {
    let modes = [Mode::Status, Mode::Read, Mode::Full];
    for (at, mode) in modes.into_iter().enumerate() {
        for (level, needed) in modes.into_iter().enumerate() {
            let refusal = refused(needed, mode, &[("host", "localhost")]);
            assert_eq!(refusal.is_some_and(|it| it.contains("console.mode")), level > at);
        }
    }
    assert_eq!([true, false].map(|logins| Mode::Auto.resolve(logins)), [Mode::Full, Mode::Status]);
}

#[test]
fn only_addresses_and_configured_names_are_allowed() {
    for host in ["localhost:1", "10.0.0.1", "[::1]:9642", "console.EXAMPLE.:80", "a.svc.example"] {
        assert_eq!(refused(Mode::Full, Mode::Full, &[("host", host)]), None, "{host}");
    }
    for host in ["", "other.example", "localhost.other.example", "xsvc.example", "a@localhost"] {
        for needed in [Mode::Read, Mode::Full] {
            let refusal = refused(needed, Mode::Full, &[("host", host)]);
            assert!(refusal.is_some_and(|it| it.contains("console.allowed_hosts")), "{host}");
        }
        assert_eq!(refused(Mode::Status, Mode::Full, &[("host", host)]), None, "as released");
    }
}

#[test]
fn requests_from_other_origins_are_refused() {
    for (header, is_refused) in [
        (("sec-fetch-site", "same-origin"), false),
        (("sec-fetch-site", "none"), false),
        (("sec-fetch-site", "same-site"), true),
        (("sec-fetch-site", "cross-site"), true),
        (("origin", "http://localhost:9642"), false),
        (("origin", "http://localhost:8080"), true),
        (("origin", "null"), true),
    ] {
        let refusal = refused(Mode::Full, Mode::Full, &[("host", "localhost:9642"), header]);
        assert_eq!(refusal.is_some(), is_refused, "{header:?}");
    }
}
