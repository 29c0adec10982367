//! User endpoints. Tags map to roles. Password hashes are accepted but never returned.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kontiki_broker::Kind;
use kontiki_broker::access::{NewUser, User, UserChange};
use serde_json::{Value, json};

use crate::answer::{Answer, Failure, Result};
use crate::call::{Call, Tag};
use crate::fields;

pub(crate) fn whoami(call: &Call) -> Value {
    let client = call.session.client();
    let is_open = client.roles().is_empty() && client.may_do_everything();
    let tags = if is_open { json!(["administrator"]) } else { json!(client.roles()) };
    json!({ "name": call.user(), "tags": tags })
}

pub(crate) fn list(call: &Call) -> Result<Vec<Value>> {
    Ok(all(call)?.iter().map(|user| shown(user)).collect())
}

pub(crate) fn get(call: &Call, name: &str) -> Result<Value> {
    find(call, name)?.map(|user| shown(&user)).ok_or_else(Failure::not_found)
}

pub(crate) async fn put(call: &Call, name: &str, body: &Value) -> Result {
    let known = find(call, name)?;
    let password = fields::text_or(body, "password", "")?.to_owned();
    let hash = fields::text_or(body, "password_hash", "")?;
    if !password.is_empty() && !hash.is_empty() {
        return Err(Failure::bad("specify either password or password_hash, not both"));
    }
    check_hash(hash)?;
    if !hash.is_empty() {
        // Check first; otherwise the user would be stored before the hash is rejected.
        let permitted = call.session.client().may_create_credentials(name);
        permitted.inspect_err(|_| call.session.audit_refusal("alter_user", "user", name))?;
    }
    let removes = password.is_empty()
        && hash.is_empty()
        && (body["password"] == "" || body["password_hash"] == "");
    if removes && known.as_ref().is_some_and(|user| user.password.is_some()) {
        return Err(Failure::bad(
            "a password cannot be removed: set a new one, or delete the user",
        ));
    }
    let (name, roles, session) = (name.to_owned(), fields::tags(body)?, &call.session);
    for role in &roles {
        if let Err(error) = session.create_role(role.clone()).await
            && error.kind != Kind::Exists
        {
            return Err(error.into());
        }
    }
    if known.is_some() {
        let password = Some(password).filter(|password| !password.is_empty());
        let roles = Some(roles).filter(|_| !body["tags"].is_null());
        session
            .alter_user(UserChange { name: name.clone(), password, roles, ..UserChange::default() })
            .await?;
    } else {
        session.create_user(NewUser { name: name.clone(), password, roles, quota: None }).await?;
    }
    if !hash.is_empty() {
        session.import_password(name, hash).await?;
    }
    Ok(Answer::put(known.is_some()))
}

pub(crate) fn check_hash(hash: &str) -> Result<()> {
    // A 4-byte salt followed by a SHA-256 or SHA-512 digest.
    if STANDARD.decode(hash).is_ok_and(|bytes| [0, 4 + 32, 4 + 64].contains(&bytes.len())) {
        return Ok(());
    }
    Err(Failure::bad("password_hash: expected a RabbitMQ SHA-256 or SHA-512 password hash"))
}

fn find(call: &Call, name: &str) -> Result<Option<Arc<User>>> {
    Ok(all(call)?.into_iter().find(|user| user.name == name))
}

fn all(call: &Call) -> Result<Vec<Arc<User>>> {
    call.needs(Tag::Administrator)?;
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

fn shown(user: &User) -> Value {
    json!({
        "name": user.name, "tags": user.roles, "limits": {},
        "password_hash": "", "hashing_algorithm": "rabbit_password_hashing_sha256",
    })
}
