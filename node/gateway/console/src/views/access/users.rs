//! Users: those in the catalog, and the administrators in this node's administrator file.

use std::collections::BTreeMap;

use kontiki_broker::Error;
use kontiki_broker::access::{
    ADMINISTRATOR, NewUser, Quota, QuotaChange, USERS_MAX, User, UserChange,
};
use kontiki_broker::connections::{ConnectionList, ConnectionQuery};
use kontiki_definitions::Owned;
use serde::{Deserialize, Serialize};

use super::{DONE, Named};
use crate::list::{Column, ListPage, ListQuery};
use crate::request::{ViewRequest, json};
use crate::views::sort_key;

#[derive(Clone, Default, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "User"))]
pub(in crate::views) struct Row<'a> {
    name: &'a str,
    is_stored: bool,
    is_file_administrator: bool,
    roles: &'a [String],
    is_disabled: bool,
    has_password: bool,
    /// `local`, `external` or `unknown`; null for a name that is not stored.
    #[cfg_attr(test, ts(type = "'local' | 'external' | 'unknown' | null"))]
    origin: Option<&'static str>,
    access_keys: usize,
    /// Null if the nodes' defaults apply.
    limits: Option<Limits>,
    /// Null if the viewer may not see the user's connections.
    connections: Option<u64>,
}

/// Limits on each node; 0 is unlimited.
#[derive(Clone, Copy, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "UserLimits"))]
struct Limits {
    connections: u32,
    requests_per_s: u32,
    bytes_per_s: u64,
}

impl<'a> Row<'a> {
    fn stored(user: &'a User) -> Self {
        let limits = |Quota { connections, requests_per_s, bytes_per_s }| Limits {
            connections,
            requests_per_s,
            bytes_per_s,
        };
        Self {
            name: &user.name,
            is_stored: true,
            roles: &user.roles,
            is_disabled: user.disabled,
            has_password: user.has_password(),
            origin: user.origin.map(|origin| origin.name()),
            access_keys: user.keys.len(),
            limits: user.quota.map(limits),
            ..Self::default()
        }
    }

    fn count_connections(&mut self, request: &ViewRequest<'_>, counts: &ConnectionList) {
        let session = request.session;
        let is_visible =
            session.sees_all_connections() || session.client().user() == Some(self.name);
        self.connections = is_visible.then(|| counts.users.get(self.name).copied().unwrap_or(0));
    }
}

/// Counts the connections of `user`, or of all users if it is empty.
async fn connections(request: &ViewRequest<'_>, user: &str) -> Result<ConnectionList, Error> {
    let query =
        ConnectionQuery { user: user.to_owned(), counts_users: true, ..ConnectionQuery::default() };
    request.session.list_connections(query).await
}

pub(super) async fn list(request: &ViewRequest<'_>) -> Result<String, Error> {
    #[derive(Deserialize)]
    struct Params {
        /// Lists only the users with this role.
        role: Option<String>,
    }
    #[derive(Serialize)]
    struct View<'a> {
        #[serde(flatten)]
        list: ListPage<Row<'a>>,
        silent: &'a [u32],
    }
    let (query, Params { role }) = (ListQuery::parse(request.query)?, request.params()?);
    let (users, _) = request.session.list_users("", USERS_MAX as u32)?;
    let administrators = request.session.list_file_administrators()?;
    let counts = connections(request, "").await?;
    let mut rows: BTreeMap<&str, Row<'_>> =
        users.iter().map(|user| (user.name.as_str(), Row::stored(user))).collect();
    for name in &administrators {
        let row = rows.entry(name.as_str()).or_insert_with(|| Row { name, ..Row::default() });
        row.is_file_administrator = true;
    }
    if let Some(role) = &role {
        rows.retain(|_, row| {
            row.roles.contains(role) || (row.is_file_administrator && role == ADMINISTRATOR)
        });
    }
    rows.values_mut().for_each(|row| row.count_connections(request, &counts));
    let columns: [Column<Row<'_>>; 1] =
        [("connections", |row| sort_key(row.connections.map(|count| count as f64)))];
    let list = query.select(rows.values(), |row| row.name, &columns, Row::clone)?;
    json(&View { list, silent: &counts.unresponsive })
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(in crate::views) struct UserView<'a> {
    #[serde(flatten)]
    user: Row<'a>,
    /// Whether a restore or an import left a password that nothing matches.
    has_lost_password: bool,
    /// Each virtual host, with its patterns.
    #[cfg_attr(test, ts(type = "[string, Record<string, string> | null][]"))]
    permissions: Vec<(&'a str, serde_json::Value)>,
    /// The owners of those permissions that have one, by virtual host.
    owners: BTreeMap<&'a str, String>,
    silent: &'a [u32],
}

/// Describes any name: rules can refer to users that only a certificate or token defines.
pub(super) async fn describe(request: &ViewRequest<'_>) -> Result<String, Error> {
    /// Maximum number of virtual hosts in a response.
    const PERMISSIONS_MAX: usize = 200;
    let Named { name } = request.params()?;
    let access = request.session.describe_user(&name)?;
    let counts = connections(request, &name).await?;
    let mut user = access.user.as_deref().map(Row::stored).unwrap_or_default();
    user.name = &name;
    user.is_file_administrator = access.is_file_administrator;
    user.count_connections(request, &counts);
    let permissions = access.permissions.iter().take(PERMISSIONS_MAX).map(|(host, patterns)| {
        (host.as_str(), serde_json::from_str(patterns).unwrap_or_default())
    });
    let permissions: Vec<_> = permissions.collect();
    let owner = |host| Some((host, Owned::Permission(&name, host).owner(request.session)?));
    let owners = permissions.iter().filter_map(|(host, _)| owner(*host)).collect();
    let has_lost_password = access.has_lost_password;
    json(&UserView { user, has_lost_password, permissions, owners, silent: &counts.unresponsive })
}

pub(super) async fn create(request: &ViewRequest<'_>) -> Result<String, Error> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Input {
        name: String,
        /// Empty for a user without a password.
        password: String,
        roles: Vec<String>,
    }
    let Input { name, password, roles } = request.input()?;
    request.session.create_user(NewUser { name, password, roles, quota: None }).await?;
    Ok(DONE.to_owned())
}

pub(super) async fn alter(request: &ViewRequest<'_>) -> Result<String, Error> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Input {
        name: String,
        password: Option<String>,
        roles: Option<Vec<String>>,
        is_disabled: Option<bool>,
    }
    let Input { name, password, roles, is_disabled } = request.input()?;
    let change = UserChange { name, password, roles, disabled: is_disabled, quota: None };
    request.session.alter_user(change).await?;
    Ok(DONE.to_owned())
}

pub(super) async fn alter_limits(request: &ViewRequest<'_>) -> Result<String, Error> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Input {
        name: String,
        connections: Option<u32>,
        requests_per_s: Option<u32>,
        bytes_per_s: Option<u64>,
    }
    let Input { name, connections, requests_per_s, bytes_per_s } = request.input()?;
    let change = QuotaChange { connections, requests_per_s, bytes_per_s };
    request.session.alter_user_limits(name, change).await?;
    Ok(DONE.to_owned())
}

pub(super) async fn delete(request: &ViewRequest<'_>) -> Result<String, Error> {
    let Named { name } = request.input()?;
    request.session.delete_user(name.clone()).await?;
    json(&serde_json::json!({ "paused_feeds": request.session.paused_feeds_of(&name) }))
}
