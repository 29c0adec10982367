//! User endpoints. Tags map to roles. Password hashes are accepted but never returned.

use std::collections::BTreeSet;
use std::sync::Arc;

use kontiki_broker::access::{
    NewUser, Origin, User, UserChange, can_have_password, is_certificate_user, parse_imported,
};
use kontiki_broker::{Component, Kind};
use serde_json::{Value, json};

use crate::call::{RequestContext, Tag};
use crate::response::{ApiError, ApiResponse, Result};
use crate::{fields, parameters, user_limits};

pub(crate) fn whoami(call: &RequestContext) -> Value {
    let client = call.session.client();
    let is_open = client.roles().is_empty() && client.may_do_everything();
    let tags = if is_open { json!(["administrator"]) } else { json!(client.roles()) };
    json!({ "name": call.user(), "tags": tags })
}

pub(crate) fn list(call: &RequestContext) -> Result<Vec<Value>> {
    Ok(all(call)?.iter().map(|user| to_json(call, user)).collect())
}

/// Lists the users for an export. It has no passwords, so it states who has one, each origin, and
/// who is disabled. Otherwise a token or certificate could log in as the imported user.
pub(crate) fn definitions(call: &RequestContext) -> Result<Vec<Value>> {
    let definition = |user: &Arc<User>| {
        let mut json = to_json(call, user);
        json["origin"] = user.origin.map(Origin::name).into();
        json["has_password"] = user.password.is_some().into();
        if user.disabled {
            json["disabled"] = true.into();
        }
        json
    };
    Ok(all(call)?.iter().map(definition).collect())
}

pub(crate) fn without_permissions(call: &RequestContext) -> Result<Vec<Value>> {
    let (users, rows) = (all(call)?, call.session.parameters(Component::Permission, None));
    let permitted: BTreeSet<&str> = rows.iter().map(|row| &*row.key.name).collect();
    let others = users.iter().filter(|user| !permitted.contains(user.name.as_str()));
    Ok(others.map(|user| to_json(call, user)).collect())
}

/// Deletes the users that the field `users` lists, and skips those that do not exist.
pub(crate) async fn bulk_delete(call: &RequestContext, body: &Value) -> Result {
    call.require_tag(Tag::Administrator)?;
    let names: Option<Vec<&str>> = fields::list(body, "users")?.iter().map(Value::as_str).collect();
    for name in names.ok_or_else(|| ApiError::bad_request("field users: expected strings"))? {
        if let Err(error) = call.session.delete_user(name.to_owned()).await
            && error.kind != Kind::NotFound
        {
            return Err(error.into());
        }
    }
    Ok(ApiResponse::NoContent)
}

pub(crate) fn get(call: &RequestContext, name: &str) -> Result<Value> {
    find(call, name)?.map(|user| to_json(call, &user)).ok_or_else(ApiError::not_found)
}

pub(crate) async fn put(call: &RequestContext, name: &str, body: &Value) -> Result {
    let existing = find(call, name)?;
    let password = fields::text_or(body, "password", "")?.to_owned();
    let hash = fields::text_or(body, "password_hash", "")?;
    if !password.is_empty() && !hash.is_empty() {
        return Err(ApiError::bad_request("specify either password or password_hash, not both"));
    }
    check_hash(hash)?;
    if !hash.is_empty() && !can_have_password(name) {
        return Err(ApiError::bad_request(
            "a user whose name contains a colon cannot have a password",
        ));
    }
    if !hash.is_empty() {
        // Check up front that the caller may set a password hash. A later failure would leave a
        // newly created user without its password.
        let permitted = call.session.client().may_create_credentials(name);
        permitted.inspect_err(|_| call.session.audit_denial("alter_user", "user", name))?;
    }
    let removes = password.is_empty()
        && hash.is_empty()
        && (body["password"] == "" || body["password_hash"] == "");
    if removes && existing.as_ref().is_some_and(|user| user.password.is_some()) {
        return Err(ApiError::bad_request(
            "a password cannot be removed: set a new one, or delete the user",
        ));
    }
    let user = name;
    let (name, roles, session) = (name.to_owned(), fields::tags(body)?, &call.session);
    for role in &roles {
        if let Err(error) = session.create_role(role.clone()).await
            && error.kind != Kind::Exists
        {
            return Err(error.into());
        }
    }
    let is_marked = (body["origin"] == "local"
        || body["origin"] == "unknown" && existing.is_none())
        && password.is_empty()
        && existing.as_ref().is_none_or(|user| user.password.is_none());
    // An export can disable a user, but an old one must not enable it again.
    let disabled = (body["disabled"] == true).then_some(true);
    // A user gets its roles only once it is local or disabled. Until then, a token would get them.
    let defers_roles = is_marked || !hash.is_empty() || disabled.is_some();
    let mut change = UserChange { name: name.clone(), disabled, ..UserChange::default() };
    if existing.is_some() {
        change.password = Some(password).filter(|password| !password.is_empty());
        change.roles = Some(roles).filter(|_| !body["tags"].is_null());
    } else {
        change.roles = (defers_roles && !roles.is_empty()).then(|| roles.clone());
        let roles = if defers_roles { Vec::new() } else { roles };
        session.create_user(NewUser { name: name.clone(), password, roles, quota: None }).await?;
    }
    if !hash.is_empty() {
        session.import_password(name, hash).await?;
    } else if is_marked {
        mark(call, name, body, existing.is_none()).await?;
    }
    if existing.is_some() || change.roles.is_some() || disabled.is_some() {
        session.alter_user(change).await?;
    }
    keep_tag_order(call, user, body).await?;
    Ok(ApiResponse::put(existing.is_some()))
}

/// Stores what an export says about a user who has no password here.
async fn mark(call: &RequestContext, name: String, body: &Value, is_new: bool) -> Result<()> {
    let (session, is_local) = (&call.session, body["origin"] == "local");
    // Older exports do not tell whether a local user had a password.
    let had_password = body["has_password"].as_bool().unwrap_or(is_new);
    if is_local && had_password && can_have_password(&name) && !is_certificate_user(&name) {
        session.mark_password_lost(name).await?;
    } else if is_local {
        session.set_user_origin(name, Origin::Local).await?;
    } else if can_have_password(&name) {
        session.doubt_user(name).await?;
    }
    Ok(())
}

/// Stores the tags as they were written, if they differ from the user's roles, which are sorted.
async fn keep_tag_order(call: &RequestContext, user: &str, body: &Value) -> Result<()> {
    if body["tags"].is_null() {
        return Ok(());
    }
    let tags = Some(fields::tags(body)?).filter(|tags| !tags.is_sorted_by(|a, b| a < b));
    parameters::set_user_field(call, user, "tags", json!(tags)).await
}

pub(crate) fn check_hash(hash: &str) -> Result<()> {
    if hash.is_empty() || parse_imported(hash).is_some() {
        return Ok(());
    }
    Err(ApiError::bad_request(
        "password_hash: expected a RabbitMQ SHA-256, SHA-512 or MD5 password hash",
    ))
}

pub(crate) fn find(call: &RequestContext, name: &str) -> Result<Option<Arc<User>>> {
    Ok(all(call)?.into_iter().find(|user| user.name == name))
}

pub(crate) fn all(call: &RequestContext) -> Result<Vec<Arc<User>>> {
    call.require_tag(Tag::Administrator)?;
    call.require_current()?;
    let mut all: Vec<Arc<User>> = Vec::new();
    loop {
        let (page, more) = call.session.list_users(all.last().map_or("", |last| &last.name), 0)?;
        all.extend(page);
        if !more {
            return Ok(all);
        }
    }
}

fn to_json(call: &RequestContext, user: &User) -> Value {
    let written = fields::tags(&parameters::user_fields(call, &user.name)).unwrap_or_default();
    // Another API may have changed the roles since.
    let is_current = BTreeSet::from_iter(&written) == BTreeSet::from_iter(&user.roles);
    let tags = if is_current { &written } else { &user.roles };
    json!({
        "name": user.name, "tags": tags,
        "limits": user_limits::of(call, user).unwrap_or_else(|| json!({})),
        "password_hash": "", "hashing_algorithm": "rabbit_password_hashing_sha256",
    })
}
