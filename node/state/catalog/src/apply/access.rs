//! Applies the commands for users, roles and rules.

use kontiki_storage::batch::WriteBatch;

use crate::access::{
    ADMINISTRATOR, Access, AccessKey, KEYS_MAX, Names, PRINCIPAL_BYTES_MAX, ROLES, ROLES_MAX,
    RULES_MAX, Role, Rule, RuleRow, USERS_MAX, User, Who,
};
use crate::command::{AlterUser, CreateUser};
use crate::rejection::{AccessRefusal, Rejection};
use crate::stamp::Stamp;
use crate::{Catalog, Component, FeatureLevel, ParameterKey, Reply};

pub(super) fn create_user(
    catalog: &mut Catalog,
    stamp: Stamp,
    create: &CreateUser,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let access = offered(catalog)?;
    check_name("user", &create.name)?;
    let roles = roles(access, &create.roles)?;
    if let Some(known) = access.user(&create.name) {
        // Salt and keys are random, so equal credentials mean a retry of the same command.
        if create.password.is_some() && known.password == create.password && known.roles == roles {
            return Ok(Reply::Done);
        }
        return Err(exists("user", &create.name));
    }
    check_count("users", access.users.len(), USERS_MAX)?;
    let user = User {
        name: create.name.clone(),
        password: create.password.clone(),
        roles,
        keys: Vec::new(),
        disabled: false,
        quota: create.quota,
        created_ms: stamp.time_ms,
    };
    catalog.put_user(user, batch);
    Ok(Reply::Done)
}

pub(super) fn alter_user(
    catalog: &mut Catalog,
    stamp: Stamp,
    alter: &AlterUser,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let access = offered(catalog)?;
    let known = access.user(&alter.name).ok_or_else(|| unknown("user", &alter.name))?;
    let mut user = User::clone(known);
    if let Some(password) = &alter.password {
        user.password = Some(password.clone());
    }
    if let Some(wanted) = &alter.roles {
        user.roles = roles(access, wanted)?;
    }
    if let Some(disabled) = alter.disabled {
        user.disabled = disabled;
    }
    let merged = alter.quota_change.zip(user.quota).map(|(change, own)| change.apply_to(own));
    user.quota = merged.or(alter.quota).or(user.quota);
    if let Some((id, secret)) = &alter.add_key {
        add_key(access, &mut user, id, secret, stamp)?;
    }
    if let Some(id) = &alter.remove_key {
        let before = user.keys.len();
        user.keys.retain(|key| key.id != *id);
        if user.keys.len() == before {
            return Err(unknown("access key", id));
        }
    }
    if user != **known {
        catalog.put_user(user, batch);
    }
    Ok(Reply::Done)
}

fn add_key(
    access: &Access,
    user: &mut User,
    id: &str,
    secret: &str,
    stamp: Stamp,
) -> Result<(), Rejection> {
    match access.user_with_key(id) {
        Some(owner) if owner.name == user.name => return Ok(()),
        Some(_) => return Err(exists("access key", id)),
        None => {}
    }
    check_count("access keys for this user", user.keys.len(), KEYS_MAX)?;
    let (id, secret) = (id.to_owned(), secret.to_owned());
    user.keys.push(AccessKey { id, secret, created_ms: stamp.time_ms });
    Ok(())
}

pub(super) fn delete_user(
    catalog: &mut Catalog,
    name: &str,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    offered(catalog)?.user(name).ok_or_else(|| unknown("user", name))?;
    catalog.remove_user(name, batch);
    let theirs = |key: &ParameterKey| key.component == Component::Permission && key.name == name;
    super::parameter::clear_where(catalog, theirs, batch);
    Ok(Reply::Done)
}

pub(super) fn create_role(
    catalog: &mut Catalog,
    stamp: Stamp,
    name: &str,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let access = offered(catalog)?;
    check_name("role", name)?;
    if access.has_role(name) {
        return Err(exists("role", name));
    }
    check_count("roles", access.roles.len(), ROLES_MAX)?;
    catalog.put_role(Role { name: name.to_owned(), created_ms: stamp.time_ms }, batch);
    Ok(Reply::Done)
}

pub(super) fn delete_role(
    catalog: &mut Catalog,
    name: &str,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let access = offered(catalog)?;
    if ROLES.contains(&name) {
        let by = "the cluster itself (it is a built-in role)".to_owned();
        return Err(AccessRefusal::InUse { role: name.to_owned(), by }.into());
    }
    if !access.has_role(name) {
        return Err(unknown("role", name));
    }
    let user = access.users.values().find(|user| user.roles.iter().any(|role| role == name));
    let of_it =
        |rule: &&std::sync::Arc<RuleRow>| matches!(&rule.rule.who, Who::Role(role) if role == name);
    let by = match (user, access.rules().find(of_it)) {
        (Some(user), _) => Some(format!("user {}: remove the role from the user first", user.name)),
        (None, Some(rule)) => Some(format!("rule {}: delete the rule first", rule.number)),
        (None, None) => None,
    };
    if let Some(by) = by {
        return Err(AccessRefusal::InUse { role: name.to_owned(), by }.into());
    }
    catalog.remove_role(name, batch);
    Ok(Reply::Done)
}

pub(super) fn add_rule(
    catalog: &mut Catalog,
    stamp: Stamp,
    rule: &Rule,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let access = offered(catalog)?;
    match &rule.who {
        Who::User(name) => check_name("user", name)?,
        Who::Role(name) if name == ADMINISTRATOR => {
            let expected = "another role: administrators may do everything, regardless of rules";
            return Err(Rejection::invalid("role", name, expected));
        }
        Who::Role(name) if !access.has_role(name) => return Err(unknown("role", name)),
        Who::Role(_) | Who::Everybody => {}
    }
    let (Names::Exactly(name) | Names::Prefix(name)) = &rule.names;
    if name.len() > PRINCIPAL_BYTES_MAX {
        let expected = format!("at most {PRINCIPAL_BYTES_MAX} bytes");
        return Err(Rejection::invalid("name", name, &expected));
    }
    if rule.rights.0 == 0 {
        return Err(Rejection::invalid("rights", "none", "at least one"));
    }
    if let Some(known) = access.rules().find(|known| known.rule == *rule) {
        return Ok(Reply::RuleAdded { number: known.number, existed: true });
    }
    check_count("rules", access.rules.len(), RULES_MAX)?;
    // Each command produces a different catalog version, so the number is unique.
    let number = catalog.version().0 + 1;
    catalog.put_rule(RuleRow { number, rule: rule.clone(), created_ms: stamp.time_ms }, batch);
    Ok(Reply::RuleAdded { number, existed: false })
}

pub(super) fn delete_rule(
    catalog: &mut Catalog,
    number: u64,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let known = offered(catalog)?.rules.contains_key(&number);
    known.then_some(()).ok_or_else(|| unknown("rule", &number.to_string()))?;
    catalog.remove_rule(number, batch);
    Ok(Reply::Done)
}

/// Returns the access data, or a rejection if the feature level does not support users yet.
fn offered(catalog: &Catalog) -> Result<&Access, Rejection> {
    let current = catalog.founded()?.feature_level;
    if current < FeatureLevel::ACCESS {
        return Err(AccessRefusal::Level { current, needed: FeatureLevel::ACCESS }.into());
    }
    Ok(catalog.access())
}

/// Checks that all the roles exist, and returns them sorted and deduplicated.
fn roles(access: &Access, wanted: &[String]) -> Result<Vec<String>, Rejection> {
    if let Some(missing) = wanted.iter().find(|role| !access.has_role(role)) {
        return Err(unknown("role", missing));
    }
    let mut roles = wanted.to_vec();
    roles.sort_unstable();
    roles.dedup();
    Ok(roles)
}

/// Validates a user or role name. Colons are not allowed because they separate the name from the
/// password in credentials.
fn check_name(field: &str, name: &str) -> Result<(), Rejection> {
    let fits = (1..=PRINCIPAL_BYTES_MAX).contains(&name.len());
    if fits && !name.contains(|letter: char| letter.is_control() || letter == ':') && name != "*" {
        return Ok(());
    }
    let expected = "1 to 255 bytes without colons or control characters, and not \"*\"";
    Err(Rejection::invalid(field, name, expected))
}

fn check_count(what: &str, count: usize, max: usize) -> Result<(), Rejection> {
    if count < max {
        return Ok(());
    }
    let max = u32::try_from(max).unwrap_or(u32::MAX);
    Err(AccessRefusal::Limit { what: what.to_owned(), max }.into())
}

fn exists(what: &str, name: &str) -> Rejection {
    AccessRefusal::Exists { what: what.to_owned(), name: name.to_owned() }.into()
}

fn unknown(what: &str, name: &str) -> Rejection {
    let name = name.chars().take(PRINCIPAL_BYTES_MAX).collect();
    AccessRefusal::Unknown { what: what.to_owned(), name }.into()
}
