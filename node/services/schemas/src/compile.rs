//! Parses schemas with their references, without stalling the tasks of the node.

use std::collections::BTreeSet;
use std::sync::Arc;

use kontiki_base::{Code, Error, Kind};
use kontiki_formats::limits::DEPENDENCIES_MAX;
use kontiki_formats::{Dependency, Format, Schema, inline_avro};
use kontiki_state::catalog::schemas::{self as stored, Guid, Reference, Registry, Selector};
use sha2::{Digest as _, Sha256};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::time::{Instant, timeout_at};

use crate::contract::Contract;
use crate::request::{format_of, stored_format};
use crate::{Definition, SchemaKey, Schemas, WORKERS_MAX};

const RETRY_AFTER_MS: u32 = 1_000;

/// The transitive references of a schema by name, each after those that it needs.
type Dependencies = Vec<(String, Arc<stored::Schema>)>;

/// A client's schema in the form in which it would be stored.
pub(crate) struct Candidate {
    pub(crate) definition: stored::Definition,
    pub(crate) guid: Guid,
    pub(crate) schema: Schema,
    /// The identities of its references.
    targets: Vec<Guid>,
}

impl Candidate {
    /// Replaces the metadata and rules, and with them the identity.
    pub(crate) fn set_contract(&mut self, contract: Contract) {
        self.definition.metadata = contract.metadata;
        self.definition.rule_set = contract.rule_set;
        self.guid = guid_of(&self.definition, &self.targets);
    }
}

impl Schemas {
    /// Runs `work` on a blocking thread, once a worker is free.
    pub(crate) async fn on_worker<T: Send + 'static>(
        self: &Arc<Self>,
        deadline: Instant,
        work: impl FnOnce(&Self) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let permit = timeout_at(deadline, Arc::clone(&self.workers).acquire_owned()).await;
        let Ok(Ok(permit)) = permit else {
            let limit = "on requests that parse schemas at the same time";
            return Err(Error::throttled(limit, WORKERS_MAX, RETRY_AFTER_MS));
        };
        // A second thread would break the determinism of the simulation.
        if Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread {
            return work(self);
        }
        let schemas = Arc::clone(self);
        let done = tokio::task::spawn_blocking(move || {
            // The work continues if the client disconnects, so it holds the permit.
            let _permit = permit;
            work(&schemas)
        });
        match done.await {
            Ok(result) => result,
            Err(error) if error.is_cancelled() => Err(Error::stopping()),
            Err(error) => Err(Error::internal(format!("parsing a schema failed: {error}"))),
        }
    }

    /// Returns the parsed form of a schema in this node's copy of the catalog. Do not call it while
    /// reading the catalog.
    pub(crate) fn compiled(&self, guid: Guid) -> Result<Arc<Schema>, Error> {
        if let Some(cached) = self.compiled.get(&guid) {
            return Ok(cached);
        }
        let missing = || unknown_schema(SchemaKey::Guid(guid));
        let (row, dependencies) = self.registry(|registry| {
            let row = Arc::clone(registry.schemas_with(guid).next().ok_or_else(missing)?);
            dependencies(registry, &row.definition.references).map(|all| (Arc::clone(&row), all))
        })?;
        let stored::Definition { format, text, .. } = &row.definition;
        let build = || match parse(format_of(*format), text, &dependencies) {
            Ok(schema) => Ok(with_size(schema)),
            Err(error) => Err(error.about(format_args!("registered schema {}", row.id))),
        };
        kontiki_storage::blocking::run(|| self.compiled.load(row.guid, |_| true, build))
    }

    /// Caches a schema that is being registered, so that its first use need not parse it again.
    pub(crate) fn cache_compiled(&self, guid: Guid, schema: Schema) {
        let (schema, bytes) = with_size(schema);
        self.compiled.insert(guid, schema, bytes);
    }

    /// Resolves the references of a client's schema, and parses it if possible: an imported version
    /// may have a text that cannot be parsed. Call it on a worker.
    pub(crate) fn candidate(
        &self,
        definition: &Definition,
        normalize: bool,
    ) -> Result<Candidate, Error> {
        let mut references = definition.references.clone();
        check_names(&references)?;
        if normalize {
            references.sort_by(|one, other| one.name.cmp(&other.name));
        }
        let (targets, dependencies) = self.registry(|registry| {
            let targets = references.iter_mut().map(|reference| resolve(registry, reference));
            let targets = targets.collect::<Result<Vec<Guid>, Error>>()?;
            dependencies(registry, &references).map(|all| (targets, all))
        })?;
        let mut schema = parse(definition.format, &definition.text, &dependencies)?;
        if normalize && schema.parse_error().is_none() {
            schema = parse(definition.format, &schema.normalized(), &dependencies)?;
            require_parsed(&schema)?;
        }
        let definition = stored::Definition {
            format: stored_format(definition.format),
            text: schema.canonical().to_owned(),
            references,
            metadata: definition.metadata.clone(),
            rule_set: definition.rule_set.clone(),
        };
        Ok(Candidate { guid: guid_of(&definition, &targets), definition, schema, targets })
    }

    /// Returns the normal form of an Avro schema with its references inlined. Call it on a worker.
    pub(crate) fn inlined(&self, definition: &stored::Definition) -> Option<String> {
        let all = self.registry(|registry| dependencies(registry, &definition.references)).ok()?;
        let texts = all.iter().map(|(name, it)| Dependency { name, text: &it.definition.text });
        inline_avro(&definition.text, &texts.collect::<Vec<_>>())
    }

    /// Reads the registry in this node's copy of the catalog. Not reentrant.
    pub(crate) fn registry<T>(&self, read: impl FnOnce(&Registry) -> T) -> T {
        self.node.catalog.read(|catalog| read(catalog.schemas()))
    }
}

/// Parses a schema with the references that `registry` has. Returns its stored form, its identity
/// and the parsed schema. It can take long, so `registry` must be a copy.
pub fn compile_in(
    registry: &Registry,
    mut definition: stored::Definition,
) -> Result<(stored::Definition, Guid, Schema), Error> {
    crate::contract::check(&Definition::from_stored(&definition))?;
    check_names(&definition.references)?;
    let targets = definition.references.iter_mut().map(|reference| resolve(registry, reference));
    let targets = targets.collect::<Result<Vec<Guid>, Error>>()?;
    let dependencies = dependencies(registry, &definition.references)?;
    let schema = parse(format_of(definition.format), &definition.text, &dependencies)?;
    schema.canonical().clone_into(&mut definition.text);
    let guid = guid_of(&definition, &targets);
    Ok((definition, guid, schema))
}

fn with_size(schema: Schema) -> (Schema, usize) {
    let bytes = schema.bytes();
    (schema, bytes)
}

fn check_names(references: &[Reference]) -> Result<(), Error> {
    if references.len() > DEPENDENCIES_MAX {
        return Err(too_many_references());
    }
    let names: BTreeSet<&str> = references.iter().map(|one| one.name.as_str()).collect();
    if names.len() < references.len() || names.contains("") {
        return Err(invalid("each reference of a schema needs a name of its own"));
    }
    Ok(())
}

/// Replaces version 0 with the latest, and returns the identity of the referenced schema.
fn resolve(registry: &Registry, reference: &mut Reference) -> Result<Guid, Error> {
    let selector = match reference.version {
        0 => Selector::Latest,
        number => Selector::Number(number),
    };
    let found = registry.select(&reference.subject, selector, true);
    let found =
        found.map_err(|error| invalid(format!("the schema has a bad reference: {error}")))?;
    reference.version = found.number;
    let schema = registry.schema_of(found);
    schema.map(|schema| schema.guid).ok_or_else(|| unknown_schema(SchemaKey::Id(found.id)))
}

fn dependencies(registry: &Registry, references: &[Reference]) -> Result<Dependencies, Error> {
    let mut found = Dependencies::new();
    visit(registry, references, &mut BTreeSet::new(), &mut found)?;
    Ok(found)
}

/// Adds references depth first. As in Confluent's registry, the first use of a name counts. The
/// limit on names also bounds the recursion.
fn visit<'a>(
    registry: &'a Registry,
    references: &'a [Reference],
    names: &mut BTreeSet<&'a str>,
    found: &mut Dependencies,
) -> Result<(), Error> {
    for Reference { name, subject, version } in references {
        if !names.insert(name.as_str()) {
            continue;
        }
        if names.len() > DEPENDENCIES_MAX {
            return Err(too_many_references());
        }
        let schema = registry.version(subject, *version).and_then(|one| registry.schema_of(one));
        let schema = schema.ok_or_else(|| {
            Error::internal(format!("the referenced version {version} of {subject:?} is missing"))
        })?;
        visit(registry, &schema.definition.references, names, found)?;
        found.push((name.clone(), Arc::clone(schema)));
    }
    Ok(())
}

fn parse(format: Format, text: &str, dependencies: &Dependencies) -> Result<Schema, Error> {
    let mut texts = Vec::with_capacity(dependencies.len());
    for (name, schema) in dependencies {
        if format_of(schema.definition.format) != format {
            return Err(invalid(format!(
                "the reference {name:?} names a schema of another format"
            )));
        }
        texts.push(Dependency { name, text: &schema.definition.text });
    }
    Schema::parse_or_keep(format, text, &texts).map_err(|error| invalid(error.0))
}

pub(crate) fn require_parsed(schema: &Schema) -> Result<(), Error> {
    schema.parse_error().map_or(Ok(()), |reason| Err(invalid(reason)))
}

/// Computes a schema's identity. Clients store it in records, so it must never change. It covers
/// the identities of the references, because a permanent deletion frees a version number.
fn guid_of(definition: &stored::Definition, targets: &[Guid]) -> Guid {
    let mut digest = Sha256::new();
    let mut add = |bytes: &[u8]| {
        digest.update((bytes.len() as u64).to_be_bytes());
        digest.update(bytes);
    };
    let stored::Definition { format, text, references, metadata, rule_set } = definition;
    let format = match format {
        stored::SchemaFormat::Avro => "AVRO",
        stored::SchemaFormat::Json => "JSON",
        stored::SchemaFormat::Protobuf => "PROTOBUF",
    };
    for part in [format, text.as_str(), metadata.as_str(), rule_set.as_str()] {
        add(part.as_bytes());
    }
    for (reference, target) in references.iter().zip(targets) {
        add(reference.name.as_bytes());
        add(reference.subject.as_bytes());
        add(reference.version.to_be_bytes().as_slice());
        add(target.as_slice());
    }
    let digest: [u8; 32] = digest.finalize().into();
    std::array::from_fn(|index| digest[index])
}

pub(crate) fn invalid(detail: impl Into<String>) -> Error {
    Error::new(Kind::Invalid, Code::INVALID_SCHEMA, detail)
}

fn too_many_references() -> Error {
    invalid(format!("the schema has more than {DEPENDENCIES_MAX} direct and indirect references"))
}

pub(crate) fn unknown_schema(key: SchemaKey) -> Error {
    let detail = format!("no schema has {key}: check it, or register the schema");
    Error::new(Kind::NotFound, Code::SCHEMA_NOT_FOUND, detail)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_identity_of_a_schema_is_frozen() {
        let definition = stored::Definition {
            format: stored::SchemaFormat::Json,
            text: "{}".to_owned(),
            references: vec![Reference { name: "n".into(), subject: "s".into(), version: 2 }],
            metadata: "m".to_owned(),
            rule_set: String::new(),
        };
        let guid = u128::from_be_bytes(guid_of(&definition, &[[7; 16]]));
        assert_eq!(format!("{guid:032x}"), "38e8505aaf01725f3669c0c21e5ccd89");
    }

    #[test]
    fn the_catalog_and_the_parsers_have_the_same_limits() {
        use kontiki_formats::limits::{PATCH_BYTES_MAX, SCHEMA_BYTES_MAX};
        assert_eq!(
            [stored::TEXT_BYTES_MAX, stored::REFERENCES_MAX, stored::PATCH_BYTES_MAX],
            [SCHEMA_BYTES_MAX, DEPENDENCIES_MAX, PATCH_BYTES_MAX]
        );
    }
}
