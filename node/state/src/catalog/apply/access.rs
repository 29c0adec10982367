//! Applies the commands for users, roles and rules.

use kontiki_storage::batch::WriteBatch;

use crate::catalog::access::{
    ADMINISTRATOR, Access, AccessKey, KEYS_MAX, Kind, PRINCIPAL_BYTES_MAX, Password, ROLES,
    ROLES_MAX, RULES_MAX, ResourceNames, Role, Rule, RuleRow, RuleSubject, USERS_MAX, User,
    can_have_password, is_user_pattern, resource_name_bytes_max,
};
use crate::catalog::command::{AlterUser, CreateUser};
use crate::catalog::{Catalog, FeatureLevel, Origin, Reply};
use crate::rejection::{AccessRejection, Rejection};
use crate::stamp::Stamp;

pub(super) fn create_user(
    catalog: &mut Catalog,
    stamp: Stamp,
    create: &CreateUser,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let access = require_access(catalog)?;
    check_user(catalog, &create.name)?;
    if create.password.is_some() {
        check_password_owner(&create.name)?;
    }
    let roles = validate_roles(access, &create.roles)?;
    if let Some(existing) = access.user(&create.name) {
        // A password hash has a random salt, so an identical hash means that this command is a
        // retry.
        if create.password.is_some()
            && existing.password == create.password
            && existing.roles == roles
        {
            return Ok(Reply::Done);
        }
        return Err(already_exists("user", &create.name));
    }
    check_count("users", access.users.len(), USERS_MAX)?;
    let origin = if create.password.is_some() { Origin::Local } else { Origin::External };
    let user = User {
        name: create.name.clone(),
        password: create.password.clone(),
        roles,
        keys: Vec::new(),
        disabled: false,
        quota: create.quota,
        created_ms: stamp.time_ms,
        origin: catalog.storable(origin),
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
    let access = require_access(catalog)?;
    let existing = access.user(&alter.name).ok_or_else(|| not_found("user", &alter.name))?;
    let mut user = User::clone(existing);
    if let Some(password) = &alter.password {
        check_password_owner(&alter.name)?;
        user.password = Some(password.clone());
        user.origin = catalog.storable(Origin::Local);
    }
    if let Some(origin) = alter.origin {
        require_level(catalog, FeatureLevel::LOCAL_USERS)?;
        if catalog.require_cluster()?.feature_level >= FeatureLevel::LOST_PASSWORDS {
            user.password.take_if(|it| *it == Password::placeholder());
        }
        if origin != Origin::Local && user.password.is_some() {
            let expected = "a user without a password: one with a password is always local";
            return Err(Rejection::invalid("user", &alter.name, expected));
        }
        user.origin = Some(origin);
    }
    if let Some(requested) = &alter.roles {
        user.roles = validate_roles(access, requested)?;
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
            return Err(not_found("access key", id));
        }
    }
    if user != **existing {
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
        Some(_) => return Err(already_exists("access key", id)),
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
    require_access(catalog)?.user(name).ok_or_else(|| not_found("user", name))?;
    catalog.remove_user(name, batch);
    super::parameter::clear_where(catalog, |key| key.user() == Some(name), batch);
    Ok(Reply::Done)
}

pub(super) fn create_role(
    catalog: &mut Catalog,
    stamp: Stamp,
    name: &str,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let access = require_access(catalog)?;
    check_name(catalog, "role", name)?;
    if access.has_role(name) {
        return Err(already_exists("role", name));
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
    let access = require_access(catalog)?;
    if ROLES.contains(&name) {
        let used_by = "the cluster itself (it is a built-in role)".to_owned();
        return Err(AccessRejection::InUse { role: name.to_owned(), used_by }.into());
    }
    if !access.has_role(name) {
        return Err(not_found("role", name));
    }
    let user = access.users.values().find(|user| user.roles.iter().any(|role| role == name));
    let subject = RuleSubject::Role(name.to_owned());
    let used_by = match (user, access.rules().find(|row| row.rule.subject == subject)) {
        (Some(user), _) => Some(format!("user {}: remove the role from the user first", user.name)),
        (None, Some(rule)) => Some(format!("rule {}: delete the rule first", rule.number)),
        (None, None) => None,
    };
    if let Some(used_by) = used_by {
        return Err(AccessRejection::InUse { role: name.to_owned(), used_by }.into());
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
    let access = require_access(catalog)?;
    if rule.kind == Some(Kind::Transaction) {
        require_level(catalog, FeatureLevel::TRANSACTIONS)?;
    }
    if rule.kind == Some(Kind::Subject) {
        require_level(catalog, FeatureLevel::SCHEMAS)?;
    }
    match &rule.subject {
        RuleSubject::User(name) => check_user(catalog, name)?,
        RuleSubject::Role(name) if name == ADMINISTRATOR => {
            let expected = "another role: administrators may do everything, regardless of rules";
            return Err(Rejection::invalid("role", name, expected));
        }
        RuleSubject::Role(name) if !access.has_role(name) => return Err(not_found("role", name)),
        RuleSubject::Role(_) | RuleSubject::AllUsers => {}
    }
    let (ResourceNames::Exact(name) | ResourceNames::Prefix(name)) = &rule.names;
    let bytes_max = resource_name_bytes_max(rule.kind, catalog.require_cluster()?.feature_level);
    if name.len() > bytes_max {
        let expected = format!("at most {bytes_max} bytes");
        return Err(Rejection::invalid("name", name, &expected));
    }
    if rule.rights.0 == 0 {
        return Err(Rejection::invalid("rights", "none", "at least one"));
    }
    if let Some(existing) = access.rules_of(rule.subject.clone()).find(|it| it.rule == *rule) {
        return Ok(Reply::RuleAdded { number: existing.number, existed: true });
    }
    check_count("rules", access.rules.len(), RULES_MAX)?;
    // Use the next catalog version as the rule's number, because it is unique.
    let number = catalog.version().0 + 1;
    let row = RuleRow { number, rule: rule.clone(), created_ms: stamp.time_ms, acl: None };
    catalog.put_rule(row, batch);
    Ok(Reply::RuleAdded { number, existed: false })
}

pub(super) fn delete_rule(
    catalog: &mut Catalog,
    number: u64,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let existing = require_access(catalog)?.rules.contains_key(&number);
    existing.then_some(()).ok_or_else(|| not_found("rule", &number.to_string()))?;
    catalog.remove_rule(number, batch);
    Ok(Reply::Done)
}

/// Returns the access data, or a rejection if the feature level does not support users yet.
fn require_access(catalog: &Catalog) -> Result<&Access, Rejection> {
    require_level(catalog, FeatureLevel::ACCESS)?;
    Ok(catalog.access())
}

pub(super) fn require_level(catalog: &Catalog, needed: FeatureLevel) -> Result<(), Rejection> {
    let current = catalog.require_cluster()?.feature_level;
    if current < needed {
        return Err(AccessRejection::FeatureLevelTooLow { current, needed }.into());
    }
    Ok(())
}

/// Checks that all the roles exist, and returns them sorted and deduplicated.
fn validate_roles(access: &Access, requested: &[String]) -> Result<Vec<String>, Rejection> {
    if let Some(missing) = requested.iter().find(|role| !access.has_role(role)) {
        return Err(not_found("role", missing));
    }
    let mut roles = requested.to_vec();
    roles.sort_unstable();
    roles.dedup();
    Ok(roles)
}

/// Validates a user or role name.
fn check_name(catalog: &Catalog, field: &str, name: &str) -> Result<(), Rejection> {
    let has_valid_length = (1..=PRINCIPAL_BYTES_MAX).contains(&name.len());
    if !has_valid_length || name.contains(char::is_control) || name == "*" {
        let expected = "1 to 255 bytes without control characters, and not \"*\"";
        return Err(Rejection::invalid(field, name, expected));
    }
    if name.contains(':') {
        let level = catalog.require_cluster()?.feature_level;
        level.require(
            FeatureLevel::NAMES_WITH_COLONS,
            format_args!("the colon in {field} {name:?}"),
        )?;
    }
    Ok(())
}

pub(super) fn check_user(catalog: &Catalog, name: &str) -> Result<(), Rejection> {
    check_name(catalog, "user", name)?;
    if is_user_pattern(name) {
        let expected = "an exact name without \"*\": use a role for a set of users";
        return Err(Rejection::invalid("user", name, expected));
    }
    Ok(())
}

pub(super) fn check_password_owner(name: &str) -> Result<(), Rejection> {
    if can_have_password(name) {
        return Ok(());
    }
    let expected = "no colon in the name of a user with a password: omit the password, and use a \
                    token, a certificate or an access key";
    Err(Rejection::invalid("user", name, expected))
}

pub(super) fn check_count(resource: &str, count: usize, max: usize) -> Result<(), Rejection> {
    if count < max {
        return Ok(());
    }
    let max = u32::try_from(max).unwrap_or(u32::MAX);
    Err(AccessRejection::Limit { resource: resource.to_owned(), max }.into())
}

pub(super) fn already_exists(resource: &str, name: &str) -> Rejection {
    AccessRejection::Exists { resource: resource.to_owned(), name: name.to_owned() }.into()
}

pub(super) fn not_found(resource: &str, name: &str) -> Rejection {
    let name = name.chars().take(PRINCIPAL_BYTES_MAX).collect();
    AccessRejection::Unknown { resource: resource.to_owned(), name }.into()
}
