//! The requests that carry a schema: register, check and look up.

use std::sync::Arc;

use kontiki_formats::JsonValue;
use kontiki_shards::{Code, Error, Kind};
use kontiki_state::catalog::Reply;
use kontiki_state::catalog::schemas::{
    self as stored, Admission, Change, Mode, NewVersion, Reference, Selector, check_subject,
};

use crate::compatibility::Comparison;
use crate::compile::{Candidate, invalid};
use crate::proposal::Proposal;
use crate::{Definition, Registration, Schemas, Version};

impl Schemas {
    /// Adds a schema to a subject, unless a live version has it. Returns that version.
    ///
    /// # Errors
    /// The schema is invalid or incompatible, the mode forbids the change, an id, version or label
    /// is taken, a limit is reached, or the catalog is unavailable.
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
        let Candidate { definition, guid, schema } =
            self.candidate(&request.definition, normalize)?;
        let (label, id, number) = (request.label.clone(), request.id, request.version);
        let new = NewVersion { guid, definition, label, id, number };
        let (admission, comparison) = self.registry(|registry| {
            (registry.admit(subject, &new), Comparison::new(registry, subject, None))
        });
        // The admission has checked the sizes.
        let admission = admission?;
        check_object("metadata", &new.definition.metadata)?;
        check_object("rule set", &new.definition.rule_set)?;
        match admission {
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

    /// Returns the incompatibilities of a schema with the version `against`, or else with those
    /// that the subject's level requires.
    ///
    /// # Errors
    /// The schema is invalid, `against` does not exist, or the catalog is unavailable.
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
            let (configs, comparison) = schemas.registry(|registry| {
                (registry.configs(&subject), Comparison::new(registry, &subject, against))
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
            let mut rows =
                schemas.registry(|registry| Self::rows(registry, &subject, with_deleted))?;
            rows.sort_by_key(|(row, _)| (!row.is_deleted, row.number));
            let normalize = normalize || schemas.registry(|it| it.configs(&subject).normalize);
            let wanted = schemas.candidate(&definition, normalize)?;
            let mut found = rows.iter().rfind(|(_, schema)| schema.guid == wanted.guid);
            if normalize && found.is_none() {
                found = rows.iter().rfind(|(_, schema)| schemas.normalizes_to(schema, &wanted));
            }
            let (row, schema) = found.ok_or_else(|| {
                let detail = format!("subject {subject:?} does not have this schema: register it");
                Error::new(Kind::NotFound, Code::SCHEMA_NOT_FOUND, detail)
            })?;
            Ok(schemas.version_of(row.clone(), schema))
        };
        self.on_worker(deadline, find).await
    }

    /// Whether the normal form of a registered schema is `wanted`.
    fn normalizes_to(&self, schema: &stored::Schema, wanted: &Candidate) -> bool {
        let (have, want) = (&schema.definition, &wanted.definition);
        let is_wanted = |reference: &Reference| want.references.contains(reference);
        (have.format, &have.metadata, &have.rule_set)
            == (want.format, &want.metadata, &want.rule_set)
            && have.references.len() == want.references.len()
            && have.references.iter().all(is_wanted)
            && self
                .compiled(schema.id)
                .is_ok_and(|it| it.normalized() == wanted.schema.normalized())
    }
}

/// Checks a part of a schema that the REST API returns as a JSON object.
fn check_object(field: &str, text: &str) -> Result<(), Error> {
    if text.is_empty() {
        return Ok(());
    }
    let reason = match JsonValue::parse(text.as_bytes()) {
        Ok(_) if text.trim_start().starts_with('{') => return Ok(()),
        Ok(_) => "it is another JSON value".to_owned(),
        Err(violation) => violation.reason,
    };
    Err(invalid(format!("the schema's {field} must be a JSON object: {reason}")))
}
