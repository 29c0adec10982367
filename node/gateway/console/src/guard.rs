//! Checks that protect message contents and changes, in addition to the user's permissions: the
//! console's mode, DNS rebinding, and cross-site requests.
//!
//! A browser sends its cached credentials with requests that other sites cause, and without logins
//! there are none to check. So these checks do not depend on authentication.

use std::net::IpAddr;

use http::uri::Authority;
use http::{HeaderMap, header};
use kontiki_gateway::browser::is_cross_site;

use crate::options::Mode;

/// Returns why a request with these headers may not use a route that needs the mode `needed`.
pub(crate) fn refusal(
    needed: Mode,
    mode: Mode,
    allowed_hosts: &[String],
    headers: &HeaderMap,
) -> Option<String> {
    if needed <= Mode::Status {
        return None;
    }
    if mode < needed {
        return Some(if needed == Mode::Full {
            "changes in the console are disabled: set console.mode to \"full\"".to_owned()
        } else {
            "message contents, connections and users are hidden: set console.mode to \"read\" or \
             \"full\""
                .to_owned()
        });
    }
    let host = text(headers, header::HOST.as_str()).unwrap_or_default();
    if !is_allowed_host(host, allowed_hosts) {
        return Some(format!(
            "the host {host:?} is not allowed for this request: add its name to \
             console.allowed_hosts"
        ));
    }
    is_cross_site(headers).then(|| {
        "cross-site request refused: use the console's own page. A proxy must pass the Host \
         header unchanged"
            .to_owned()
    })
}

/// Whether the body is declared as JSON. Other sites cannot send this type without a CORS
/// preflight, which the node never grants.
pub(crate) fn is_json(headers: &HeaderMap) -> bool {
    let declared = text(headers, header::CONTENT_TYPE.as_str()).unwrap_or_default();
    let essence = declared.split(';').next().unwrap_or_default();
    essence.trim().eq_ignore_ascii_case("application/json")
}

/// Whether a POST comes from the console's own page, or from no browser.
pub(crate) fn is_own_post(headers: &HeaderMap) -> bool {
    is_json(headers) && !is_cross_site(headers)
}

/// Returns the request's host name if it has no dot, like a container's name. Public DNS cannot
/// resolve such a name, so another site cannot rebind it.
pub(crate) fn container_name(headers: &HeaderMap) -> Option<String> {
    let authority: Authority = text(headers, header::HOST.as_str())?.parse().ok()?;
    Some(authority.host().to_owned()).filter(|name| !name.contains(['.', '*']))
}

/// Returns a header's value; empty if it is not ASCII.
fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

/// An attacker's page can reach the node only under a name whose DNS records the attacker controls.
fn is_allowed_host(host: &str, allowed: &[String]) -> bool {
    let Some(authority) = host.parse::<Authority>().ok().filter(|_| !host.contains('@')) else {
        return false;
    };
    let name = authority.host().trim_end_matches('.').to_ascii_lowercase();
    let matches = |pattern: &String| {
        let pattern = pattern.trim_end_matches('.').to_ascii_lowercase();
        pattern.strip_prefix('*').map_or(name == pattern, |suffix| name.ends_with(suffix))
    };
    name == "localhost"
        || name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        || allowed.iter().any(matches)
}

#[cfg(test)]
mod tests;
