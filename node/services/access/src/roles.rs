//! Decides which stored users a login reaches, and lists the result as roles.
//!
//! A name and these roles determine a client's rights. Facts about the login are therefore written
//! as marker roles, which last wherever roles are stored: with a feed, a redrive or a group member.

use kontiki_state::catalog::Origin;
use kontiki_state::catalog::access::{Access, Kind, Right, RuleSubject, User};

use crate::claims::{DENY_ONLY, OTHER_USER, UNKNOWN_ROLES};
use crate::grants::{Grants, applies_to};

/// Marks a client with a certificate, to which the rules of its [`certificate_user`] apply too.
pub(crate) const CERTIFICATE: &str = "(certificate)";
/// Kafka's prefix of the names in certificates.
const COMMON_NAME: &str = "CN=";

/// The type of credential with which a client logs in.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum LoginKind {
    /// The password of a stored user, or of an administrator of the file.
    Password,
    /// An access key.
    AccessKey,
    /// A bearer token.
    Token {
        /// The roles in its claims.
        roles: Vec<String>,
    },
    /// A client certificate.
    Certificate,
}

/// Returns the name of the user that only a certificate with this name reaches, as Kafka writes it.
pub(crate) fn certificate_user(name: &str) -> String {
    format!("{COMMON_NAME}{}", name.replace(',', "\\,"))
}

/// Whether `user` is some [`certificate_user`]. A longer distinguished name is not, because some
/// providers use those as the names in tokens.
pub fn is_certificate_user(user: &str) -> bool {
    user.strip_prefix(COMMON_NAME).is_some_and(|name| !name.replace("\\,", "").contains(','))
}

/// Whether a denial for `user` applies to a client with this name and these roles.
pub(crate) fn is_named(name: &str, roles: &[String], user: &str) -> bool {
    user == name || has(roles, CERTIFICATE) && user == certificate_user(name)
}

pub(crate) fn has(roles: &[String], role: &str) -> bool {
    roles.iter().any(|own| own == role)
}

/// Returns the sorted roles of a login. `is_reserved` says that the name belongs to somebody whom
/// no token or certificate reaches, such as an administrator of the file.
///
/// # Errors
/// The reason for which the login is refused.
pub(crate) fn resolve(
    access: &Access,
    name: &str,
    login: &LoginKind,
    is_reserved: bool,
) -> Result<Vec<String>, String> {
    let user = enabled_user(access, name)?;
    let is_reserved = is_reserved || is_certificate_user(name);
    let mut roles = match login {
        LoginKind::Password | LoginKind::AccessKey => stored_roles(user),
        LoginKind::Token { roles: claimed } => {
            // A provider's account of the same name may belong to somebody else.
            let is_other =
                is_reserved || user.is_some_and(|it| it.is_local() || !it.keys.is_empty());
            let mut roles = if is_other { denials(access, name, user) } else { stored_roles(user) };
            let has_effect = |role: &&String| {
                let exists = access.has_role(role.strip_prefix(DENY_ONLY).unwrap_or(role));
                exists && *role != CERTIFICATE || *role == UNKNOWN_ROLES
            };
            roles.extend(claimed.iter().filter(has_effect).cloned());
            roles
        }
        LoginKind::Certificate => certificate_roles(access, name, user, is_reserved)?,
    };
    roles.sort_unstable();
    roles.dedup();
    Ok(roles)
}

fn enabled_user<'a>(access: &'a Access, name: &str) -> Result<Option<&'a User>, String> {
    match access.user(name) {
        Some(user) if user.disabled => {
            Err(format!("user {name:?} is disabled: an administrator can enable it"))
        }
        user => Ok(user.map(|user| &**user)),
    }
}

fn stored_roles(user: Option<&User>) -> Vec<String> {
    let roles = user.into_iter().flat_map(|user| &user.roles);
    roles.filter(|role| *role != CERTIFICATE).cloned().collect()
}

/// Returns the roles of a client that has the name of `user` and is somebody else. It gets none of
/// that user's rights, but must not escape the deny rules.
fn denials(access: &Access, name: &str, user: Option<&User>) -> Vec<String> {
    let roles = stored_roles(user);
    let is_denied = access.rules().any(|row| {
        let rule = &row.rule;
        !rule.allow && applies_to(rule, name, &roles) && !applies_to(rule, name, &[])
    });
    std::iter::once(OTHER_USER).chain(is_denied.then_some(UNKNOWN_ROLES)).map(Into::into).collect()
}

/// A certificate authority may sign names for others, such as a host that is called `admin`. A
/// certificate therefore reaches neither a user with a password nor an administrator, unless that
/// is its [`certificate_user`].
fn certificate_roles(
    access: &Access,
    name: &str,
    user: Option<&User>,
    is_reserved: bool,
) -> Result<Vec<String>, String> {
    let own_name = certificate_user(name);
    let own = enabled_user(access, &own_name)?;
    let create = format!("`kontiki user create {own_name:?} --no-password`");
    if own.is_some_and(User::has_password) {
        return Err(format!(
            "a certificate cannot log in as user {own_name:?}, who has a password: delete that \
             user, and run {create}"
        ));
    }
    let is_in_doubt = |user: &User| user.password.is_some() || user.origin == Some(Origin::Unknown);
    // A user who may change users and rules can give itself every other permission.
    let administers =
        || Grants::of(access, name, &stored_roles(user)).allow(Right::Alter, Kind::Access, "");
    let obstacle = if is_reserved || user.is_some_and(User::has_password) {
        Some("has a password")
    } else if user.is_some_and(is_in_doubt) {
        Some(
            "may have had a password before a restore or import (if not, declare the user with \
             `kontiki user alter --local`)",
        )
    } else if administers() {
        Some("is an administrator")
    } else {
        None
    };
    let is_granted = own.is_some()
        || access.rules_of(RuleSubject::User(own_name.clone())).any(|row| row.rule.allow)
        || access.permissions(&own_name).next().is_some();
    let mut roles = match obstacle {
        None => stored_roles(user),
        Some(_) if is_granted => denials(access, name, user),
        Some(obstacle) => {
            return Err(format!(
                "a certificate cannot log in as user {name:?}, who {obstacle}: use that user's \
                 other credentials, or have an administrator run {create} and give that user the \
                 certificate's roles and rules"
            ));
        }
    };
    roles.extend(stored_roles(own));
    roles.push(CERTIFICATE.to_owned());
    Ok(roles)
}
