//! The access page: users, roles and rules. No response contains a password, hash or secret.

pub(super) mod roles;
pub(super) mod rules;
pub(super) mod users;

use kontiki_broker::{Error, Operation};
use serde::Serialize;

use crate::request::{Route, ViewRequest, json, route};

pub(super) const ROUTES: &[Route] = &[
    route!(Read "access" => sync view),
    route!(Read "access/users" => users::list),
    route!(Read "access/user" => users::describe),
    route!(Full "access/user/create" => users::create),
    route!(Full "access/user/alter" => users::alter),
    route!(Full "access/user/limits" => users::alter_limits),
    route!(Full "access/user/delete" => users::delete),
    route!(Read "access/roles" => sync roles::list),
    route!(Full "access/role/create" => roles::create),
    route!(Full "access/role/delete" => roles::delete),
    route!(Read "access/rules" => sync rules::list),
    route!(Read "access/check" => sync rules::check),
    route!(Full "access/rule/add" => rules::add),
    route!(Full "access/rule/delete" => rules::delete),
];

/// The response to a change that has no result.
const DONE: &str = "{}";

/// The input of a change that needs only a name, or the query for one user.
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct Named {
    name: String,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct Access<'a> {
    has_logins: bool,
    own_roles: &'a [String],
    /// The names of all roles; empty without `can.describe`.
    roles: Vec<String>,
    can: Can,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "AccessPermissions"))]
struct Can {
    describe: bool,
    alter: bool,
}

/// Answers every user. The page asks for more only with `can.describe`, so it causes no denials.
fn view(request: &ViewRequest<'_>) -> Result<String, Error> {
    let client = request.session.client();
    let may = |operation| request.session.can(operation, "");
    let roles = if may(Operation::ListUsers) { roles::names(request.session)? } else { Vec::new() };
    json(&Access {
        has_logins: request.broker.authenticator().is_enabled(),
        own_roles: client.roles(),
        roles,
        can: Can { describe: may(Operation::ListUsers), alter: may(Operation::AlterUser) },
    })
}
