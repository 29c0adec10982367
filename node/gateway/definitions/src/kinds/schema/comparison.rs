//! Compares a schema with the versions in a copy of the catalog.

use kontiki_broker::Error;
use kontiki_broker::schemas::compile_in;
use kontiki_state::catalog::schemas::{Definition, Registry};
use serde_json::Value;

fn parse(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_default()
}

/// Whether `whole` has everything that `part` has. A registration adds inherited metadata and
/// rules to those that it was given.
fn includes(whole: &Value, part: &Value) -> bool {
    if let Value::Object(members) = part {
        members.iter().all(|(name, member)| includes(&whole[name], member))
    } else if let Value::Array(items) = part {
        items.iter().all(|item| whole.as_array().is_some_and(|all| all.contains(item)))
    } else {
        part.is_null() || whole == part
    }
}

/// Whether registering `wanted` could have stored `have`.
pub(super) fn is_same(
    registry: &Registry,
    subject: &str,
    wanted: Definition,
    have: &Definition,
) -> Result<bool, Error> {
    if wanted == *have {
        return Ok(true);
    }
    let (wanted, _, parsed) = compile_in(registry, wanted)?;
    let has_text = wanted.text == have.text
        || registry.configs(subject).normalize
            && parsed.normalized() == compile_in(registry, have.clone())?.2.normalized();
    Ok(has_text
        && wanted.format == have.format
        && wanted.references.len() == have.references.len()
        && wanted.references.iter().all(|reference| have.references.contains(reference))
        && includes(&parse(&have.metadata), &parse(&wanted.metadata))
        && includes(&parse(&have.rule_set), &parse(&wanted.rule_set)))
}

/// Checks that a topic or queue can require a subject.
pub(crate) fn check_enforceable(registry: &Registry, subject: &str) -> Result<(), Error> {
    for row in registry.subject(subject).into_iter().flat_map(|it| it.versions(false)) {
        let Some(schema) = registry.schema_of(row) else { continue };
        if let Some(obstacle) = compile_in(registry, schema.definition.clone())?.2.obstacle() {
            let expected = format!("an enforceable subject (version {}: {obstacle})", row.number);
            return Err(Error::invalid("setting schema_subject", subject, &expected));
        }
    }
    Ok(())
}
