//! Recognizes the requests that a web page has caused, for all ports that speak HTTP.
//!
//! Any page can make a browser send requests to a node that only the browser can reach, with the
//! browser's cached password or certificate. With DNS rebinding, they even count as same-origin.
//! These checks use only headers that a page cannot remove, and so need no list of host names.

use http::{HeaderMap, header};

/// The reason that a port without pages gives for refusing a request.
pub const REFUSAL: &str = "requests from web pages are refused: send the request from a program, \
                           without the headers Origin and Sec-Fetch-Site";

/// Whether a port that serves no pages must refuse a request. Browsers send `Origin` with every
/// method but GET and HEAD, also to the page's own origin.
pub fn is_from_page(headers: &HeaderMap) -> bool {
    headers.contains_key(header::ORIGIN) || is_cross_site(headers)
}

/// Whether a page of another origin has caused a request. Browsers send `Sec-Fetch-Site` to HTTPS
/// and loopback origins, and otherwise `Origin` with every POST.
pub fn is_cross_site(headers: &HeaderMap) -> bool {
    if let Some(site) = headers.get("sec-fetch-site") {
        return site != "same-origin" && site != "none";
    }
    headers.get(header::ORIGIN).is_some_and(|origin| {
        let from = origin.to_str().ok().and_then(|it| it.split_once("://"));
        let host = headers.get(header::HOST).and_then(|it| it.to_str().ok());
        !from.zip(host).is_some_and(|((_, from), host)| from.eq_ignore_ascii_case(host))
    })
}

/// Whether a browser has sent a request. A port on which a GET changes data needs this too, because
/// a GET to a plain HTTP address has nothing that [`is_from_page`] recognizes.
pub fn is_from_browser(headers: &HeaderMap) -> bool {
    let agent = headers.get(header::USER_AGENT);
    // A script can replace the user agent, but not remove the language. The `fetch` of Node.js
    // sends one too, but unlike a browser, it sends `Sec-Fetch-Mode` without `Sec-Fetch-Site`.
    headers.contains_key("sec-fetch-site")
        || headers.contains_key(header::REFERER)
        || agent.is_some_and(|it| it.as_bytes().starts_with(b"Mozilla/"))
        || headers.contains_key(header::ACCEPT_LANGUAGE) && !headers.contains_key("sec-fetch-mode")
}
