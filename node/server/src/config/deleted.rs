//! Settings that no longer exist. They are refused with their upgrade step.

use toml::{Table, Value};

use super::ConfigError;

const ROLES: &str = "only the claims scope and scp are split into words; have the issuer send \
                     other lists of roles as arrays. If the setting was false, also remove scope \
                     and scp from the roles claims";

/// The step for a setting without which the previous version can be unsafe.
const AT_RESTART: &str = "remove it in the same restart that installs this version, and not \
                          earlier, because the previous version can be unsafe without it";
/// The step for a setting that the previous version does not need.
const ANY_TIME: &str = "delete the line, which is also safe before the upgrade";

/// The keys, in which `*` stands for any name, their upgrade steps, and what replaces them.
const DELETED: [(&str, &str, &str); 4] = [
    (
        "access.certificate_administrators",
        AT_RESTART,
        "a certificate administers only through a user named CN=NAME: `kontiki user create CN=NAME \
         --no-password --role administrator`",
    ),
    ("access.token_split_roles", AT_RESTART, ROLES),
    ("access.issuers.*.split_roles", AT_RESTART, ROLES),
    ("amqp.linger_ms", ANY_TIME, "publishes never wait in the gateway"),
];

/// Fails if `table`, which comes from `origin`, has deleted settings. The error names all of them.
pub(super) fn check(table: &Table, origin: &str) -> Result<(), ConfigError> {
    let describe = |(pattern, step, successor): (&str, &str, &str)| {
        let describe = |key| format!("{key} no longer exists: {step}. Now {successor}");
        Vec::from_iter(find(table, pattern).into_iter().map(describe))
    };
    let errors = Vec::from_iter(DELETED.into_iter().flat_map(describe));
    if errors.is_empty() {
        return Ok(());
    }
    Err(ConfigError::Invalid { text: errors.join("\n"), origin: Some(origin.to_owned()) })
}

/// Returns the keys in `table` that match `pattern`.
fn find(table: &Table, pattern: &str) -> Vec<String> {
    let Some((first, rest)) = pattern.split_once('.') else {
        return Vec::from_iter(table.contains_key(pattern).then(|| pattern.to_owned()));
    };
    let below = |(name, value): (&String, &Value)| {
        let keys = value.as_table().map(|table| find(table, rest)).unwrap_or_default();
        Vec::from_iter(keys.iter().map(|key| format!("{name}.{key}")))
    };
    table.iter().filter(|(name, _)| first == "*" || first == *name).flat_map(below).collect()
}
