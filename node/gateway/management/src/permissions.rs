//! Stores virtual host and topic permissions, and only for users that exist. A permission without
//! its user would go to whoever takes the name next, such as a token or a certificate.

use std::collections::BTreeSet;

use kontiki_broker::{Component, ParameterKey};
use serde_json::Value;

use crate::call::RequestContext;
use crate::response::{ApiError, ApiResponse, Result};
use crate::{parameters, users};

/// The lists of a definitions file whose items belong to a user.
pub(crate) const LISTS: [&str; 2] = ["permissions", "topic_permissions"];

pub(crate) async fn put(call: &RequestContext, host: &str, user: &str, body: &Value) -> Result {
    if users::find(call, user)?.is_none() {
        // Scripts for RabbitMQ grant their own user access to each new virtual host. These two
        // have that already.
        let is_open = user == "guest" && !call.broker.authenticator().is_enabled();
        if is_open || call.session.list_file_administrators()?.iter().any(|it| it == user) {
            return call.host(host).map(|_| ApiResponse::NoContent);
        }
        return Err(ApiError::bad_request("vhost_or_user_not_found"));
    }
    let response = parameters::put(call, Component::Permission, host, user, body).await?;
    // A deletion of the user may have come first, and then has not deleted this permission.
    if users::find(call, user).is_ok_and(|found| found.is_none()) {
        call.session.clear_parameter(ParameterKey::new(Component::Permission, host, user)).await?;
    }
    Ok(response)
}

/// Lists the permissions for an export. An import would refuse those without a user.
pub(crate) fn definitions(call: &RequestContext, component: Component) -> Result<Vec<Value>> {
    let (names, mut all) = (user_names(call)?, parameters::list(call, component, None)?);
    all.retain(|one| one["user"].as_str().is_some_and(|user| names.contains(user)));
    Ok(all)
}

pub(crate) fn user_names(call: &RequestContext) -> Result<BTreeSet<String>> {
    Ok(users::all(call)?.iter().map(|user| user.name.clone()).collect())
}
