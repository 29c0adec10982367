//! Finds the user name and the roles in the claims of a verified token.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use crate::options::IssuerOptions;

/// A role that stands for unknown roles. The deny rules of all roles apply to it. It is a name, so
/// that it lasts wherever a user's roles are stored, as with a feed or a redrive.
pub(crate) const UNKNOWN_ROLES: &str = "(unknown roles)";
/// Such a role for a token or certificate that has the name of a user whom it does not reach. It
/// withholds that user's allow rules and permissions.
pub(crate) const OTHER_USER: &str = "(other user)";
/// Marks the owner of a feed as a token, whose name may later be that of a local user.
pub(crate) const TOKEN: &str = "(token)";
/// The prefix of a role whose deny rules apply, but which grants nothing.
pub(crate) const DENY_ONLY: &str = "(deny only) ";

/// The roles in a token's claims.
#[derive(Debug, Default)]
pub(crate) struct ClaimedRoles<'a> {
    pub(crate) names: BTreeSet<&'a str>,
    /// The other reading of each string with spaces: its words, or the whole. Denials apply.
    pub(crate) deny_only: BTreeSet<&'a str>,
}

/// The configured paths of the claims that identify a token's user.
#[derive(Debug)]
pub(crate) struct ClaimPaths {
    name: String,
    roles: Vec<String>,
}

impl ClaimPaths {
    pub(crate) fn new(options: &IssuerOptions) -> Self {
        let name = options.name_claim.as_deref().unwrap_or("sub").to_owned();
        Self { name, roles: options.roles_claims.clone() }
    }

    /// Returns the user name.
    ///
    /// # Errors
    /// The claim is missing, empty or not a string, or it is an unverified email address.
    pub(crate) fn name<'a>(&self, claims: &'a Map<String, Value>) -> Result<&'a str, String> {
        let name = find(claims, &self.name).and_then(Value::as_str).filter(|name| !name.is_empty());
        let name = name.ok_or_else(|| {
            format!("claim {} is missing or empty: name users by a claim that it has", self.name)
        })?;
        // Entra ID has its own claim for this.
        let verified = claims.get("email_verified").or_else(|| claims.get("xms_edov"));
        let email = claims.get("email").and_then(Value::as_str);
        // A provider may copy the address that a user has entered into other claims.
        let is_copy = self.name != "sub" && email.is_some_and(|it| it.eq_ignore_ascii_case(name));
        if (self.name == "email" || (is_copy && verified.is_some())) && !is_true(verified) {
            return Err(format!(
                "claim {} is an email address, but claim email_verified is not true: verify the \
                 address at the provider, or name users by another claim",
                self.name
            ));
        }
        Ok(name)
    }

    /// Whether the issuer has left out roles: as distributed claims (OpenID Connect Core 1.0,
    /// section 5.6.2), or with Entra ID's `hasgroups`.
    pub(crate) fn omits_roles(&self, claims: &Map<String, Value>) -> bool {
        let is_distributed =
            |name: &str| claims.get("_claim_names").is_some_and(|it| it.get(name).is_some());
        let omits_groups = is_distributed("groups") || is_true(claims.get("hasgroups"));
        self.roles.iter().any(|path| {
            let mut parents = path.match_indices('.').map(|(dot, _)| &path[..dot]);
            // Entra ID can send groups under another name, but always omits them under this one.
            let may_be_groups = path == "groups" || find(claims, path).is_none();
            is_distributed(path) || parents.any(is_distributed) || (omits_groups && may_be_groups)
        })
    }

    /// Returns the roles. Each claim is a JSON array or a string. Only OAuth's scopes are lists of
    /// words (RFC 8693, section 4.2); any other string is one name, such as a user's only group.
    pub(crate) fn roles<'a>(&self, claims: &'a Map<String, Value>) -> ClaimedRoles<'a> {
        let mut roles = ClaimedRoles::default();
        for (path, claim) in self.roles.iter().filter_map(|it| Some((it, find(claims, it)?))) {
            match claim {
                Value::Array(values) => roles.names.extend(values.iter().filter_map(Value::as_str)),
                Value::String(text) if text.contains(char::is_whitespace) => {
                    let (words, whole) = match path.as_str() {
                        "scope" | "scp" => (&mut roles.names, &mut roles.deny_only),
                        _ => (&mut roles.deny_only, &mut roles.names),
                    };
                    words.extend(text.split_whitespace());
                    whole.insert(text);
                }
                Value::String(name) => roles.names.extend([name.as_str()]),
                Value::Null | Value::Bool(_) | Value::Number(_) | Value::Object(_) => {}
            }
        }
        roles
    }
}

/// Some providers send booleans as strings.
fn is_true(claim: Option<&Value>) -> bool {
    claim.is_some_and(|it| it.as_bool() == Some(true) || it.as_str() == Some("true"))
}

/// Returns the claim at a path of names that are separated by dots. A name can itself contain dots,
/// as `kubernetes.io` and URLs do, so the longest name that leads to a claim is used.
fn find<'a>(claims: &'a Map<String, Value>, path: &str) -> Option<&'a Value> {
    claims.get(path).or_else(|| {
        path.rmatch_indices('.')
            .find_map(|(dot, _)| find(claims.get(&path[..dot])?.as_object()?, &path[dot + 1..]))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn claims() -> Value {
        json!({
            "sub": "system:serviceaccount:shop:worker",
            "kubernetes.io": { "namespace": "shop", "serviceaccount": { "name": "worker" } },
            "realm_access": { "roles": ["reader", "offline_access"] },
            "resource_access": {
                "shop.example": { "roles": ["writer", "reader"] },
                "other": { "roles": ["administrator"] },
            },
            "https://example.com/roles": ["crew"],
            "https://example.com/claims": { "roles": "one two" },
            "groups": ["/shop/night shift", "oidc:crew", 7],
            "scope": "one two",
            "scp": "three four",
            "a.b": ["literal"],
            "a": { "b": ["nested"], "c": { "d": ["second"] } },
            "a.c": { "other": [] },
        })
    }

    fn paths(name: &str, roles: &[&str]) -> ClaimPaths {
        let roles = roles.iter().map(|it| (*it).into()).collect();
        ClaimPaths { name: name.to_owned(), roles }
    }

    fn roles(first: &str, additional: &[&str]) -> Vec<String> {
        let (paths, claims) = (paths("sub", &[&[first], additional].concat()), claims());
        paths.roles(claims.as_object().unwrap()).names.into_iter().map(str::to_owned).collect()
    }

    #[test]
    fn an_email_address_is_a_name_only_if_it_is_verified() {
        for (path, mut claims, is_accepted) in [
            ("email", json!({ "email_verified": true }), true),
            ("email", json!({ "email_verified": "true" }), true),
            ("email", json!({ "xms_edov": true }), true),
            ("email", json!({ "email_verified": "false" }), false),
            ("email", json!({}), false),
            ("upn", json!({ "upn": "Ann@shop", "email_verified": false }), false),
            ("upn", json!({ "upn": "ann@shop" }), true),
            ("upn", json!({ "upn": "ann", "email_verified": false }), true),
            ("sub", json!({ "sub": "ann@shop", "email_verified": false }), true),
        ] {
            claims["email"] = json!("ann@shop");
            let name = paths(path, &[]).name(claims.as_object().unwrap());
            assert_eq!(name.is_ok(), is_accepted, "{path} {claims}");
        }
    }

    #[test]
    fn omitted_roles_are_detected() {
        for (path, claims, is_omitted) in [
            ("groups", json!({ "_claim_names": { "groups": "a" } }), true),
            ("groups", json!({ "hasgroups": true, "groups": ["some"] }), true),
            ("roles", json!({ "_claim_names": { "groups": "a" } }), true),
            ("realm.roles", json!({ "_claim_names": { "realm": "a" } }), true),
            ("roles", json!({ "_claim_names": { "groups": "a" }, "roles": ["crew"] }), false),
            ("groups", json!({ "_claim_names": { "address": "a" } }), false),
        ] {
            let found = paths("sub", &[path]).omits_roles(claims.as_object().unwrap());
            assert_eq!(found, is_omitted, "{path} {claims}");
        }
    }

    #[test]
    fn roles_are_found_in_nested_claims_whose_names_may_contain_dots() {
        for (path, expected) in [
            ("realm_access.roles", "offline_access,reader"),
            ("resource_access.shop.example.roles", "reader,writer"),
            ("https://example.com/roles", "crew"),
            ("https://example.com/claims.roles", "one two"),
            ("scope", "one,two"),
            ("scp", "four,three"),
            ("kubernetes.io.namespace", "shop"),
            ("groups", "/shop/night shift,oidc:crew"),
            ("a.b", "literal"),
            ("a.c.d", "second"),
            ("roles", ""),
            ("resource_access", ""),
            ("resource_access.missing.roles", ""),
            ("sub.roles", ""),
            (".", ""),
        ] {
            assert_eq!(roles(path, &[]).join(","), expected, "{path}");
        }
    }

    #[test]
    fn the_roles_of_several_claims_are_combined() {
        let found = roles("realm_access.roles", &["missing", "resource_access.shop.example.roles"]);
        assert_eq!(found, ["offline_access", "reader", "writer"]);
    }

    #[test]
    fn the_name_can_be_a_nested_claim() {
        let name =
            |path: &str| paths(path, &[]).name(claims().as_object().unwrap()).map(str::to_owned);
        assert_eq!(name("sub").unwrap(), "system:serviceaccount:shop:worker");
        assert_eq!(name("kubernetes.io.serviceaccount.name").unwrap(), "worker");
        assert!(name("kubernetes.io.serviceaccount").unwrap_err().contains("missing or empty"));
    }
}
