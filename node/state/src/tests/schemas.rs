//! Tests of the schema registry in the catalog.

mod contexts;
mod frozen;
mod ids;
mod rules;

use kontiki_storage::id::NodeId;

use super::{Shard, spec};
use crate::catalog::schemas::{
    Change, Config, Definition, Mode, NewVersion, Reference, Registry, SchemaCommand, SchemaFormat,
    Selector, Version,
};
use crate::catalog::{CatalogVersion, Command, FeatureLevel, InitCluster, Limits, Reply};
use crate::shard;

const CHANGED: u16 = 320;
const UNKNOWN_SUBJECT: u16 = 321;
const UNKNOWN_VERSION: u16 = 322;
const INVALID: u16 = 323;
const IN_USE: u16 = 324;
const NOT_PERMITTED: u16 = 325;
const NOT_SOFT_DELETED: u16 = 326;
const SOFT_DELETED: u16 = 327;
const FULL: u16 = 328;
const UNKNOWN_CONVERTER: u16 = 329;

/// A catalog whose commands return the code of their rejection.
struct Fixture(Shard);

/// Returns the registration of a schema that is identified by `number`.
fn schema(number: u32) -> NewVersion {
    let definition = Definition {
        format: SchemaFormat::Json,
        text: number.to_string(),
        references: Vec::new(),
        metadata: String::new(),
        rule_set: String::new(),
    };
    let guid = u128::from(number).to_be_bytes();
    NewVersion { guid, definition, label: String::new(), id: None, number: None }
}

fn referring(number: u32, subject: &str, version: u32) -> NewVersion {
    let mut new = schema(number);
    let reference = Reference { name: "r".to_owned(), subject: subject.to_owned(), version };
    new.definition.references.push(reference);
    new
}

fn imported(number: u32, id: u32, version: u32) -> NewVersion {
    NewVersion { id: Some(id), number: Some(version), ..schema(number) }
}

impl Fixture {
    fn new() -> Self {
        Self::at(FeatureLevel::SCHEMAS)
    }

    fn at(feature_level: FeatureLevel) -> Self {
        let mut shard = Shard::new(0);
        let init = InitCluster {
            cluster_id: "kontiki".to_owned(),
            shard_count: 2,
            replication_factor: 1,
            nodes: vec![spec(1, 1, None)],
            catalog_nodes: vec![NodeId(1)],
            limits: Limits::default(),
            feature_level,
        };
        shard.apply(Command::InitCluster(init), &[]).unwrap();
        Self(shard)
    }

    fn registry(&self) -> &Registry {
        self.0.machine.catalog().unwrap().schemas()
    }

    fn version(&self) -> CatalogVersion {
        self.0.machine.catalog().unwrap().version()
    }

    fn apply_seen(
        &mut self,
        seen: CatalogVersion,
        name: &str,
        change: Change,
    ) -> Result<Reply, u16> {
        let command = SchemaCommand { subject: name.to_owned(), seen, change };
        let outcome = self.0.apply(Command::Schemas(Box::new(command)), &[]);
        let reply = outcome.map_err(|rejection| rejection.code())?;
        let shard::Reply::Catalog(reply) = reply else { panic!("{reply:?}") };
        Ok(reply)
    }

    fn apply(&mut self, name: &str, change: Change) -> Result<(), u16> {
        self.apply_seen(self.version(), name, change).map(drop)
    }

    /// Returns the version number and the id.
    fn register(&mut self, name: &str, new: NewVersion) -> Result<(u32, u32), u16> {
        let reply = self.apply_seen(self.version(), name, Change::Register(new))?;
        let Reply::SchemaRegistered(Version { number, id, .. }) = reply else {
            panic!("unexpected reply")
        };
        Ok((number, id))
    }

    fn delete(&mut self, name: &str, number: Option<u32>, is_permanent: bool) -> Result<(), u16> {
        self.apply(name, Change::Delete { is_permanent, selector: number.map(Selector::Number) })
    }

    fn purge(&mut self, name: &str) {
        self.delete(name, None, false).unwrap();
        self.delete(name, None, true).unwrap();
    }

    fn set_mode(&mut self, name: &str, mode: Mode, force: bool) -> Result<(), u16> {
        let config = Config { mode: Some(mode), ..self.registry().configs(name).own };
        self.apply(name, Change::Configure { config, force, last_id: None })
    }

    /// Describes the versions as `number:id:label`, with `-` before a soft-deleted one. It also
    /// checks that the rows equal the state in memory.
    fn versions(&mut self, name: &str) -> String {
        self.0.reload();
        let all = self.registry().subject(name).into_iter().flat_map(|one| one.versions(true));
        let describe = |Version { number, id, label, is_deleted, .. }: &Version| {
            format!("{}{number}:{id}:{label}", if *is_deleted { "-" } else { "" })
        };
        all.map(describe).collect::<Vec<_>>().join(" ")
    }
}
