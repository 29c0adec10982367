//! The data that every page shows: the node, the user, the cluster's health, and the features that
//! are available to this browser.

use kontiki_broker::Error;
use serde::Serialize;

use crate::request::{Route, ViewRequest, route};

pub(super) const ROUTES: &[Route] = &[route!(Status "session" => sync view)];

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct SessionView<'a> {
    version: &'static str,
    /// The user's name; null without logins.
    user: Option<&'a str>,
    /// Whether the user logged in through single sign-on.
    can_log_out: bool,
    /// Whether the browser remembers a password for the console.
    has_password: bool,
    /// The reason why message contents are unavailable.
    read_refusal: Option<&'a str>,
    /// The reason why changes are unavailable.
    write_refusal: Option<&'a str>,
    /// The reason why the cluster has no data to show: it is a standby, or is being restored.
    refusal: Option<String>,
}

fn view(request: &ViewRequest<'_>) -> Result<String, Error> {
    let has_logins = request.broker.authenticator().is_enabled();
    let view = SessionView {
        version: env!("CARGO_PKG_VERSION"),
        user: has_logins.then(|| request.session.client().principal().name()),
        can_log_out: request.can_log_out,
        has_password: has_logins && request.has_password,
        read_refusal: request.read_refusal.as_deref(),
        write_refusal: request.write_refusal.as_deref(),
        refusal: request.session.require_restored().err().map(|error| error.detail),
    };
    request.render(request.session.overview()?.as_deref(), view)
}
