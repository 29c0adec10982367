//! Finds the user name and the roles in the claims of a verified token.

use serde_json::{Map, Value};

use crate::options::Options;

/// The configured paths of the claims that identify a token's user.
#[derive(Debug)]
pub(crate) struct ClaimPaths {
    name: String,
    roles: Vec<String>,
}

impl ClaimPaths {
    pub(crate) fn new(options: &Options) -> Self {
        let mut roles = vec![options.token_roles_claim.clone()];
        roles.extend_from_slice(&options.token_additional_roles_claims);
        Self { name: options.token_name_claim.clone(), roles }
    }

    /// Returns the user name.
    ///
    /// # Errors
    /// The claim is missing, empty or not a string.
    pub(crate) fn name<'a>(&self, claims: &'a Map<String, Value>) -> Result<&'a str, String> {
        let name = find(claims, &self.name).and_then(Value::as_str).filter(|name| !name.is_empty());
        name.ok_or_else(|| format!("claim {} is missing or empty", self.name))
    }

    /// Returns the roles, sorted. Each claim is a JSON array or a space-separated string.
    pub(crate) fn roles(&self, claims: &Map<String, Value>) -> Vec<String> {
        let mut roles = Vec::new();
        for claim in self.roles.iter().filter_map(|path| find(claims, path)) {
            match claim {
                Value::Array(values) => {
                    roles.extend(values.iter().filter_map(Value::as_str).map(str::to_owned));
                }
                Value::String(words) => roles.extend(words.split_whitespace().map(str::to_owned)),
                Value::Null | Value::Bool(_) | Value::Number(_) | Value::Object(_) => {}
            }
        }
        roles.sort_unstable();
        roles.dedup();
        roles
    }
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
            "a.b": ["literal"],
            "a": { "b": ["nested"], "c": { "d": ["second"] } },
            "a.c": { "other": [] },
        })
    }

    fn roles(first: &str, additional: &[&str]) -> Vec<String> {
        let options = Options {
            token_roles_claim: first.to_owned(),
            token_additional_roles_claims: additional.iter().map(|it| (*it).to_owned()).collect(),
            ..Options::default()
        };
        ClaimPaths::new(&options).roles(claims().as_object().unwrap())
    }

    #[test]
    fn roles_are_found_in_nested_claims_whose_names_may_contain_dots() {
        for (path, expected) in [
            ("realm_access.roles", "offline_access,reader"),
            ("resource_access.shop.example.roles", "reader,writer"),
            ("https://example.com/roles", "crew"),
            ("https://example.com/claims.roles", "one,two"),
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
        let name = |path: &str| {
            let options = Options { token_name_claim: path.to_owned(), ..Options::default() };
            ClaimPaths::new(&options).name(claims().as_object().unwrap()).map(str::to_owned)
        };
        assert_eq!(name("sub").unwrap(), "system:serviceaccount:shop:worker");
        assert_eq!(name("kubernetes.io.serviceaccount.name").unwrap(), "worker");
        assert!(name("kubernetes.io.serviceaccount").unwrap_err().contains("missing or empty"));
    }
}
