//! Compares a schema with the versions in a copy of the catalog.

use kontiki_broker::Error;
use kontiki_broker::schemas::formats::Schema;
use kontiki_broker::schemas::{Compatibility, compile_in, contract};
use kontiki_state::catalog::Catalog;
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

/// Returns the reason why the registry would refuse `new` as the next version of a subject.
pub(super) fn fault(
    catalog: &Catalog,
    subject: &str,
    new: &Schema,
    metadata: &str,
) -> Result<Option<String>, Error> {
    if let Some(reason) = new.parse_error() {
        return Ok(Some(reason.to_owned()));
    }
    if let Err(error) = new.check_new() {
        return Ok(Some(error.0));
    }
    let is_validated = catalog.active_topics().any(|it| it.schema_subject() == Some(subject));
    if let Some(obstacle) = new.obstacle().filter(|_| is_validated) {
        return Ok(Some(format!("schema_subject cannot enforce the schema: {obstacle}")));
    }
    let registry = catalog.schemas();
    let level = registry.configs(subject).compatibility;
    let (backward, forward, count) = match level {
        Compatibility::None => (false, false, 0),
        Compatibility::Backward => (true, false, 1),
        Compatibility::BackwardTransitive => (true, false, usize::MAX),
        Compatibility::Forward => (false, true, 1),
        Compatibility::ForwardTransitive => (false, true, usize::MAX),
        Compatibility::Full => (true, true, 1),
        Compatibility::FullTransitive => (true, true, usize::MAX),
    };
    let versions = in_group(registry, subject, metadata).into_iter().take(count);
    for (index, (number, definition)) in versions.enumerate() {
        let (_, _, old) = compile_in(registry, definition.clone())?;
        let checks = [
            backward.then(|| new.can_read(&old)),
            (backward && is_validated && index == 0).then(|| new.can_validate(&old)),
            forward.then(|| old.can_read(new)),
        ];
        if let Some(first) = checks.into_iter().flatten().flatten().next() {
            return Ok(Some(format!(
                "the schema is incompatible with version {number} at the level {level}: {first}"
            )));
        }
    }
    Ok(None)
}

/// Returns the live versions in the compatibility group of a schema with `metadata`, newest first.
fn in_group<'a>(registry: &'a Registry, name: &str, metadata: &str) -> Vec<(u32, &'a Definition)> {
    let rows = registry.subject(name).into_iter().flat_map(|it| it.versions(false)).rev();
    let mut all: Vec<_> =
        rows.filter_map(|row| Some((row.number, &registry.schema_of(row)?.definition))).collect();
    let configs = [registry.configs(name).own, registry.inherited(name)];
    let setting = |config| contract::settings(config).remove(contract::GROUP_SETTING);
    if let Some(Value::String(property)) = configs.iter().find_map(setting) {
        let group = |metadata: &str| parse(metadata)["properties"][&property].clone();
        let inherited = all.first().filter(|_| metadata.is_empty());
        let own = group(inherited.map_or(metadata, |(_, latest)| &latest.metadata));
        all.retain(|(_, definition)| group(&definition.metadata) == own);
    }
    all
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
