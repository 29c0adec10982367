//! Decides who may read `/metrics`. A scrape gets all series or is refused, because missing series
//! would silence alerts.

use http::HeaderMap;
use kontiki_broker::access::{Kind as Resource, Right, Scope};
use kontiki_broker::{Broker, Code, Error, Kind, Session, host};
use kontiki_gateway::authorization::Authorization;

/// The kinds of objects whose names are labels of metrics.
const NAMED: [Resource; 4] =
    [Resource::Topic, Resource::Queue, Resource::Group, Resource::Subscription];

const REMEDY: &str = "to read /metrics, send a line of the file access.metrics_token_file as a \
                      bearer token, or log in as a user with the rule `describe any '*'`";

/// Whether the request has a token of `access.metrics_token_file`.
pub(crate) fn has_token(broker: &Broker, headers: &HeaderMap) -> bool {
    matches!(
        Authorization::from_headers(headers),
        Ok(Authorization::Token(token)) if broker.authenticator().is_metrics_token(&token)
    )
}

/// Checks that a login has succeeded, and that its user may see everything that metrics name.
pub(crate) fn authorize(login: Result<Session, Error>) -> Result<(), Error> {
    let session = login.map_err(|mut error| {
        error.detail = format!("{}; {REMEDY}", error.detail);
        error
    })?;
    // Otherwise anybody who may change one queue's policy could stop all scrapes and alerts.
    let client = session.client().clone().without_policy_denials();
    // Only a rule for all names covers the whole default virtual host.
    let sees_all = |kind: Resource| {
        client.is_granted_all(Right::Describe, kind, host::DEFAULT)
            && !client.is_denied_any(Right::Describe, kind, None)
    };
    if client.allowed_on(Right::Describe, Scope::Cluster) && NAMED.into_iter().all(sees_all) {
        return Ok(());
    }
    session.audit_denial("console", "route", "metrics");
    let detail = format!(
        "user {:?} may not describe the cluster and all topics, queues, groups and subscriptions; \
         {REMEDY}",
        client.principal().name()
    );
    Err(Error::new(Kind::Denied, Code::NOT_PERMITTED, detail))
}
