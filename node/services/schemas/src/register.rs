//! The requests that carry a schema: register, check and look up.

use std::collections::BTreeSet;
use std::sync::Arc;

use kontiki_base::{Code, Error, Kind};
use kontiki_formats::Schema;
use kontiki_shards::boxed;
use kontiki_state::catalog::schemas::{
    self as stored, Admission, Change, Config, Mode, NewVersion, Selector, check_subject,
};
use kontiki_state::catalog::{Catalog, Reply};

use crate::compatibility::Comparison;
use crate::compile::{Candidate, invalid, require_parsed};
use crate::contract::{self, Contract, Policy};
use crate::matching::{Row, Search};
use crate::proposal::Proposal;
use crate::{Definition, Registration, Schemas, Version};

impl Schemas {
    /// Adds a schema to a subject, unless a live version has it. Returns that version.
    ///
    /// # Errors
    /// The schema is invalid or incompatible, the mode forbids the change, an id, version or label
    /// is taken, a limit is reached, or the catalog is unavailable.
    #[boxed]
    pub async fn register(self: &Arc<Self>, registration: Registration) -> Result<Version, Error> {
        check_subject(&registration.subject)?;
        let registration = Arc::new(registration);
        let mut proposal = Proposal::begin(&self.node, &registration.subject).await?;
        loop {
            let request = Arc::clone(&registration);
            let planned = self.on_worker(proposal.deadline, move |schemas| schemas.plan(&request));
            let (new, existing) = planned.await.map_err(|error| proposal.failure(error))?;
            let (guid, definition) = (new.guid, Definition::from_stored(&new.definition));
            let row = match existing {
                Some(row) => row,
                None => match proposal.attempt(Change::Register(new)).await? {
                    Some(Reply::SchemaRegistered(row)) => row,
                    Some(_) => return Err(Error::internal("unexpected reply to a registration")),
                    None => continue,
                },
            };
            // An existing version may be so new that other nodes lack it.
            proposal.finish().await;
            return Ok(Version::new(row, guid, Arc::new(definition)));
        }
    }

    /// Checks a registration. Returns the change, and the version if no change is needed.
    fn plan(&self, request: &Registration) -> Result<(NewVersion, Option<stored::Version>), Error> {
        let subject = request.subject.as_str();
        let configs = self.registry(|registry| registry.configs(subject));
        // An imported id must keep naming the schema that it had.
        let normalize = request.normalize || configs.normalize && request.id.is_none();
        let history = History::read(self, subject, false);
        let Candidate { definition, guid, schema, .. } =
            self.complete(request, &history, normalize)?;
        let (label, id, number) = (request.label.clone(), request.id, request.version);
        let new = NewVersion { guid, definition, label, id, number };
        let others = history.other_groups(&new.definition.metadata);
        let (admission, comparison) = self.registry(|registry| {
            (registry.admit(subject, &new), Comparison::new(registry, subject, None, &others))
        });
        if admission.is_err() && configs.mode != Mode::Import {
            require_parsed(&schema)?;
        }
        match admission? {
            Admission::Existing(row) => return Ok((new, Some(row))),
            Admission::New { .. } if configs.mode != Mode::Import => {
                schema.check_new().map_err(|error| invalid(error.0))?;
                comparison?.require(self, subject, &schema)?;
            }
            Admission::New { .. } | Admission::Unlabelled(_) => {}
        }
        self.cache_compiled(guid, schema);
        Ok((new, None))
    }

    /// Returns the schema that a registration adds, or that of the live version that it matches.
    fn complete(
        &self,
        request: &Registration,
        history: &History,
        normalize: bool,
    ) -> Result<Candidate, Error> {
        let given = &request.definition;
        contract::check(given)?;
        if request.id.is_some() {
            return self.candidate(given, normalize);
        }
        let own = Contract::given(given);
        let inherited = history.policy.apply(given, history.latest());
        let has_contract = !given.metadata.is_empty() || !given.rule_set.is_empty();
        let reused = history.latest().filter(|_| given.text.is_empty() && has_contract);
        let parse =
            |latest: &stored::Definition| self.candidate(&Definition::from_stored(latest), false);
        let mut candidate = reused.map_or_else(|| self.candidate(given, normalize), parse)?;
        let mut rows = history.rows.clone();
        rows.retain(|(row, _)| request.version.is_none_or(|number| number == row.number));
        let is_complete = !history.policy.has_additions() && reused.is_none();
        let search = Search::new(self, &candidate, false);
        let found = is_complete.then(|| search.find(&rows, &own)).flatten();
        let Some((_, schema)) = found.or_else(|| search.find(&rows, &inherited)) else {
            candidate.set_contract(inherited.numbered(history.next));
            return Ok(candidate);
        };
        // The parsed schema is cached under the identity, so it must be that of the stored form.
        let (stored, sent) = (&schema.definition, &candidate.definition);
        if (&stored.text, &stored.references) != (&sent.text, &sent.references) {
            candidate = self.candidate(&Definition::from_stored(stored), false)?;
        }
        (candidate.definition, candidate.guid) = (stored.clone(), schema.guid);
        Ok(candidate)
    }

    /// Returns the incompatibilities of a schema with the version `against`, or else with those
    /// that the subject's level requires.
    ///
    /// # Errors
    /// The schema is invalid, `against` does not exist, or the catalog is unavailable.
    #[boxed]
    pub async fn check(
        self: &Arc<Self>,
        subject: &str,
        definition: Definition,
        against: Option<Selector>,
        normalize: bool,
    ) -> Result<Vec<String>, Error> {
        check_subject(subject)?;
        let (subject, deadline) = (subject.to_owned(), self.node.default_deadline());
        self.node.ensure_current_catalog(deadline).await?;
        let check = move |schemas: &Self| -> Result<Vec<String>, Error> {
            contract::check(&definition)?;
            let history = History::read(schemas, &subject, false);
            let inherited = history.policy.apply(&definition, history.latest());
            let others = history.other_groups(&inherited.metadata);
            let (configs, comparison) = schemas.registry(|registry| {
                (registry.configs(&subject), Comparison::new(registry, &subject, against, &others))
            });
            let comparison = comparison?;
            let candidate = schemas.candidate(&definition, normalize || configs.normalize)?;
            candidate.schema.check_new().map_err(|error| invalid(error.0))?;
            comparison.run(schemas, &candidate.schema)
        };
        self.on_worker(deadline, check).await
    }

    /// Returns the version of a subject that has a schema; a live one if there are several.
    ///
    /// # Errors
    /// The schema is invalid, the subject does not have it, or the catalog is unavailable.
    #[boxed]
    pub async fn lookup(
        self: &Arc<Self>,
        subject: &str,
        definition: Definition,
        normalize: bool,
        with_deleted: bool,
    ) -> Result<Version, Error> {
        let (subject, deadline) = (subject.to_owned(), self.node.default_deadline());
        self.node.ensure_current_catalog(deadline).await?;
        let find = move |schemas: &Self| -> Result<Version, Error> {
            let configs = schemas.registry(|registry| {
                registry.require_subject(&subject, with_deleted).map(|_| registry.configs(&subject))
            })?;
            let normalize = normalize || configs.normalize;
            contract::check(&definition)?;
            let history = History::read(schemas, &subject, with_deleted);
            let wanted = schemas.candidate(&definition, normalize)?;
            let search = Search::new(schemas, &wanted, normalize);
            let found = search.find(&history.rows, &Contract::given(&definition)).or_else(|| {
                search.find(&history.rows, &history.policy.apply(&definition, history.latest()))
            });
            if found.is_none() {
                require_parsed(&wanted.schema)?;
            }
            let (row, schema) = found.ok_or_else(|| {
                let detail = format!("subject {subject:?} does not have this schema: register it");
                Error::new(Kind::NotFound, Code::SCHEMA_NOT_FOUND, detail)
            })?;
            Ok(schemas.version_of(row.clone(), schema))
        };
        self.on_worker(deadline, find).await
    }
}

/// Checks that `schema`, the parsed form of `definition`, could be the next version of a subject.
/// It can take long, so `catalog` must be a copy.
///
/// # Errors
/// The schema is invalid or incompatible, or the subject's destinations cannot enforce it.
pub fn check_in(
    catalog: &Catalog,
    subject: &str,
    definition: &stored::Definition,
    schema: &Schema,
) -> Result<(), Error> {
    schema.check_new().map_err(|error| invalid(error.0))?;
    let registry = catalog.schemas();
    let rows = Schemas::rows(registry, subject, true).unwrap_or_default();
    let history = History::new(rows, &Policy::read(registry, subject), false);
    let inherited = history.policy.apply(&Definition::from_stored(definition), history.latest());
    let others = history.other_groups(&inherited.metadata);
    Comparison::new(registry, subject, None, &others)?.require(catalog, subject, schema)
}

/// The state of a subject on which the metadata and rules of a request depend.
struct History {
    /// Soft-deleted versions first, then the live ones, each oldest first.
    rows: Vec<Row>,
    /// The number of the next version.
    next: u32,
    policy: Policy,
}

impl History {
    fn read(schemas: &Schemas, subject: &str, with_deleted: bool) -> Self {
        let (rows, configs) = schemas.registry(|registry| {
            let rows = Schemas::rows(registry, subject, true).unwrap_or_default();
            (rows, Policy::read(registry, subject))
        });
        Self::new(rows, &configs, with_deleted)
    }

    fn new(mut rows: Vec<Row>, configs: &[Config; 2], with_deleted: bool) -> Self {
        let next = rows.last().map_or(1, |(last, _)| last.number.saturating_add(1));
        rows.retain(|(row, _)| with_deleted || !row.is_deleted);
        rows.sort_by_key(|(row, _)| (!row.is_deleted, row.number));
        Self { rows, next, policy: Policy::new(configs) }
    }

    /// Returns the schema of the latest live version.
    fn latest(&self) -> Option<&stored::Definition> {
        self.rows.last().filter(|(row, _)| !row.is_deleted).map(|(_, schema)| &schema.definition)
    }

    /// Returns the versions that are not in the compatibility group of a schema with `metadata`.
    fn other_groups(&self, metadata: &str) -> BTreeSet<u32> {
        let group = self.policy.group(metadata);
        let is_other = |(_, schema): &&Row| self.policy.group(&schema.definition.metadata) != group;
        self.rows.iter().filter(is_other).map(|(row, _)| row.number).collect()
    }
}
