//! Roles, with the number of users and rules that refer to each.

use std::collections::BTreeMap;

use kontiki_broker::access::{ADMINISTRATOR, ROLES, RuleSubject, USERS_MAX};
use kontiki_broker::{Error, Session};
use kontiki_definitions::Owned;
use serde::Serialize;

use super::{DONE, Named};
use crate::list::{Column, ListQuery};
use crate::request::{ViewRequest, json};

#[derive(Clone, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "Role"))]
pub(in crate::views) struct Row {
    name: String,
    is_built_in: bool,
    users: u32,
    rules: u32,
    owner: Option<String>,
}

const COLUMNS: [Column<Row>; 2] =
    [("users", |row| row.users.into()), ("rules", |row| row.rules.into())];

/// Returns the names of all roles, the built-in ones first.
pub(super) fn names(session: &Session) -> Result<Vec<String>, Error> {
    let custom = session.list_roles()?.into_iter().map(|role| role.name);
    Ok(ROLES.map(str::to_owned).into_iter().chain(custom).collect())
}

pub(super) fn list(request: &ViewRequest<'_>) -> Result<String, Error> {
    let (query, session) = (ListQuery::parse(request.query)?, request.session);
    let mut rows = BTreeMap::new();
    for name in names(session)? {
        let is_built_in = ROLES.contains(&name.as_str());
        let owner = Owned::Role(&name).owner(session);
        rows.insert(name.clone(), Row { name, is_built_in, users: 0, rules: 0, owner });
    }
    let (users, _) = session.list_users("", USERS_MAX as u32)?;
    for role in users.iter().flat_map(|user| &user.roles) {
        if let Some(row) = rows.get_mut(role) {
            row.users += 1;
        }
    }
    if let Some(row) = rows.get_mut(ADMINISTRATOR) {
        let is_counted = |name: &String| {
            users.iter().any(|user| user.name == *name && user.roles.contains(&row.name))
        };
        let others = session.list_file_administrators()?.into_iter().filter(|it| !is_counted(it));
        row.users += others.count() as u32;
    }
    for stored in session.list_rules()? {
        if let RuleSubject::Role(role) = &stored.rule.subject
            && let Some(row) = rows.get_mut(role)
        {
            row.rules += 1;
        }
    }
    json(&query.select(rows.values(), |row| &row.name, &COLUMNS, Row::clone)?)
}

pub(super) async fn create(request: &ViewRequest<'_>) -> Result<String, Error> {
    let Named { name } = request.input()?;
    request.session.create_role(name).await?;
    Ok(DONE.to_owned())
}

pub(super) async fn delete(request: &ViewRequest<'_>) -> Result<String, Error> {
    let Named { name } = request.input()?;
    request.session.delete_role(name).await?;
    Ok(DONE.to_owned())
}
