//! Logout from HTTP Basic authentication, which has no request for it.
//!
//! A browser remembers one password for the console, and replaces it with the next one that the
//! node accepts. The page therefore logs in at [`PATH`] with a placeholder that has no rights.

use bytes::Bytes;
use http::{HeaderMap, Response, StatusCode};
use kontiki_broker::{Code, Error, Kind};
use kontiki_gateway::authorization::Authorization;
use kontiki_gateway::browser::is_cross_site;

use crate::errors::error_response;
use crate::response::{TEXT, build_response};

pub(crate) const PATH: &str = "/logout";
/// The user name and the password of the placeholder. `web/src/api.ts` has it too.
const PLACEHOLDER: &str = "logged-out";

pub(crate) fn is_logged_out(authorization: &Authorization) -> bool {
    matches!(authorization, Authorization::Password(name, password)
        if name == PLACEHOLDER && password == PLACEHOLDER)
}

pub(crate) fn respond(headers: &HeaderMap) -> Response<Bytes> {
    // A challenge would let another site make the browser forget its password.
    if is_cross_site(headers) {
        let text = "cross-site request refused: use the console's own page\n";
        return build_response(StatusCode::FORBIDDEN, TEXT, text);
    }
    if Authorization::from_headers(headers).is_ok_and(|it| is_logged_out(&it)) {
        return build_response(StatusCode::OK, TEXT, "logged out\n");
    }
    let detail = "to log out, use the button in the console";
    error_response(&Error::new(Kind::Denied, Code::NOT_AUTHENTICATED, detail))
}
