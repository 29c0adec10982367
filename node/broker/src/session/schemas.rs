//! The schema registry.
//!
//! `read` on a subject shows its schemas, and `describe` everything else about it. A schema that
//! refers to another one exposes it in errors, so that needs `read` on the other subject.

use std::sync::Arc;

use kontiki_access::{Kind, Right};
use kontiki_base::Error;
use kontiki_schemas::{
    ConfigChange, Configs, Converter, Definition, Registration, SchemaInfo, SchemaKey, Selector,
    SubjectSummary, Subjects, Version,
};
use kontiki_shards::boxed;

use crate::counters::Verb;
use crate::session::Session;

impl Session {
    /// Adds a schema to a subject as its next version. If a live version has the schema, it returns
    /// that one, and gives it the label if it has none.
    ///
    /// # Errors
    /// A permission is missing, the schema is invalid or incompatible, the mode forbids the change,
    /// an id, version or label is taken, or a limit is reached.
    #[boxed]
    pub async fn register_schema(&self, registration: Registration) -> Result<Version, Error> {
        let _turn = self.turn().await;
        let (verb, label) = (Verb::RegisterSchema, format!("label={:?}", registration.label));
        let call = self.caller.start_with(verb, &registration.subject, || label.clone())?;
        let mut call = call.ensure(self.authorize_references(verb, &registration.definition))?;
        let result = self.services.schemas.register(registration).await;
        if let Ok(Version { version, id, .. }) = &result {
            call.set_detail(&format!("version={version} id={id} {label}"));
        }
        call.finish(result)
    }

    /// Returns the incompatibilities of a schema with the version `against`, or else with those
    /// that the subject's compatibility level requires.
    ///
    /// # Errors
    /// A permission is missing, the schema is invalid, or `against` does not exist.
    #[boxed]
    pub async fn check_schema(
        &self,
        subject: &str,
        definition: Definition,
        against: Option<Selector>,
        normalize: bool,
    ) -> Result<Vec<String>, Error> {
        let call = self.caller.start(Verb::CheckSchema, subject)?;
        let call = call.ensure(self.authorize_references(Verb::CheckSchema, &definition))?;
        let checked = self.services.schemas.check(subject, definition, against, normalize);
        call.finish(checked.await)
    }

    /// Returns the version of a subject that has a schema.
    ///
    /// # Errors
    /// A permission is missing, the schema is invalid, or the subject does not have it.
    #[boxed]
    pub async fn lookup_schema(
        &self,
        subject: &str,
        definition: Definition,
        normalize: bool,
        with_deleted: bool,
    ) -> Result<Version, Error> {
        let call = self.caller.start(Verb::LookupSchema, subject)?;
        let call = call.ensure(self.authorize_references(Verb::LookupSchema, &definition))?;
        let found = self.services.schemas.lookup(subject, definition, normalize, with_deleted);
        call.finish(found.await)
    }

    /// Returns a schema, and its versions in the subjects that the client may describe. An id
    /// is one of the default context, or else of the only context that has had it.
    ///
    /// # Errors
    /// The schema does not exist, or the client may read no subject that has it.
    #[boxed]
    pub async fn get_schema(&self, key: SchemaKey) -> Result<SchemaInfo, Error> {
        let call = self.caller.start(Verb::GetSchema, "")?;
        call.finish(Box::pin(self.readable_schema(key, None)).await)
    }

    /// Like [`get_schema`](Self::get_schema), but `subject` selects the context of an id, as it
    /// does in Confluent's registry. The empty name selects the default context.
    #[boxed]
    pub async fn get_schema_for(&self, key: SchemaKey, subject: &str) -> Result<SchemaInfo, Error> {
        let call = self.caller.start(Verb::GetSchema, "")?;
        call.finish(Box::pin(self.readable_schema(key, Some(subject))).await)
    }

    /// Returns a Protobuf schema as a `FileDescriptorProto` in base64; `None` for other formats.
    #[boxed]
    pub async fn serialized_schema(&self, key: SchemaKey) -> Result<Option<String>, Error> {
        let call = self.caller.start(Verb::GetSchema, "")?;
        let result = match Box::pin(self.readable_schema(key, None)).await {
            Ok(schema) => self.services.schemas.serialized(schema.guid).await,
            Err(error) => Err(error),
        };
        call.finish(result)
    }

    /// Returns one version of a subject.
    #[boxed]
    pub async fn get_schema_version(
        &self,
        subject: &str,
        selector: Selector,
        with_deleted: bool,
    ) -> Result<Version, Error> {
        let call = self.caller.start(Verb::GetSchemaVersion, subject)?;
        call.finish(self.services.schemas.version(subject, selector, with_deleted).await)
    }

    /// Returns the versions of a subject, oldest first. Their definitions are empty unless the
    /// client may read the subject.
    #[boxed]
    pub async fn list_schema_versions(
        &self,
        subject: &str,
        with_deleted: bool,
    ) -> Result<Vec<Version>, Error> {
        let call = self.caller.start(Verb::ListSchemaVersions, subject)?;
        let mut result = self.services.schemas.versions(subject, with_deleted).await;
        if !self.client().allowed(Right::Read, Kind::Subject, subject) {
            for version in result.iter_mut().flatten() {
                version.definition = Arc::new(Definition::new(version.definition.format, ""));
            }
        }
        call.finish(result)
    }

    /// Returns the ids of the live schemas that refer to a version.
    #[boxed]
    pub async fn schema_referenced_by(
        &self,
        subject: &str,
        selector: Selector,
    ) -> Result<Vec<u32>, Error> {
        let call = self.caller.start(Verb::ListSchemaReferrers, subject)?;
        call.finish(self.services.schemas.referenced_by(subject, selector).await)
    }

    /// Returns the names of the subjects that the client may describe, sorted.
    #[boxed]
    pub async fn list_subjects(&self, page: Subjects) -> Result<Vec<String>, Error> {
        let call = self.caller.start(Verb::ListSubjects, "")?;
        let visible = self.caller.visible(Right::Describe, &[Kind::Subject]);
        call.finish(self.services.schemas.subjects(&page, &visible).await)
    }

    /// Summarizes the subjects that the client may describe, sorted by name. Includes those whose
    /// versions are all soft-deleted.
    #[boxed]
    pub async fn summarize_subjects(&self) -> Result<Vec<SubjectSummary>, Error> {
        let call = self.caller.start(Verb::ListSubjects, "")?;
        let visible = self.caller.visible(Right::Describe, &[Kind::Subject]);
        call.finish(self.services.schemas.summaries(&visible).await)
    }

    /// Returns the versions of the subjects that the client may read, sorted by subject and number.
    /// The page's limit counts versions.
    #[boxed]
    pub async fn list_schemas(
        &self,
        page: Subjects,
        latest_only: bool,
    ) -> Result<Vec<Version>, Error> {
        let call = self.caller.start(Verb::ListSchemas, "")?;
        let visible = self.caller.visible(Right::Read, &[Kind::Subject]);
        call.finish(self.services.schemas.list(&page, latest_only, &visible).await)
    }

    /// Deletes one version of a subject, or all. Returns their numbers.
    ///
    /// # Errors
    /// The permission is missing, the versions do not exist, are in the wrong state or are in use,
    /// or the subject is read-only.
    #[boxed]
    pub async fn delete_schemas(
        &self,
        subject: &str,
        selector: Option<Selector>,
        is_permanent: bool,
    ) -> Result<Vec<u32>, Error> {
        let detail = || match selector {
            None => format!("versions=all permanent={is_permanent}"),
            Some(Selector::Latest) => format!("versions=latest permanent={is_permanent}"),
            Some(Selector::Number(one)) => format!("versions=[{one}] permanent={is_permanent}"),
        };
        let mut call = self.caller.start_with(Verb::DeleteSchemas, subject, detail)?;
        let result = self.services.schemas.delete(subject, selector, is_permanent).await;
        if let Ok(numbers) = &result {
            call.set_detail(&format!("versions={numbers:?} permanent={is_permanent}"));
        }
        call.finish(result).map_err(|mut error| {
            self.caller.redact_error(&self.services.node, &mut error);
            error
        })
    }

    /// Returns the settings of a subject, which need not exist, or for the empty name those of the
    /// registry.
    #[boxed]
    pub async fn schema_config(&self, subject: &str) -> Result<Configs, Error> {
        let verb =
            if subject.is_empty() { Verb::GetRegistryConfig } else { Verb::GetSubjectConfig };
        let call = self.caller.start(verb, subject)?;
        call.finish(self.services.schemas.config(subject).await)
    }

    /// Changes the settings of a subject, or for the empty name those of the registry.
    ///
    /// # Errors
    /// The permission is missing, the name is invalid, or the mode forbids the change.
    #[boxed]
    pub async fn alter_schema_config(
        &self,
        subject: &str,
        change: ConfigChange,
    ) -> Result<Configs, Error> {
        let verb =
            if subject.is_empty() { Verb::AlterRegistryConfig } else { Verb::AlterSubjectConfig };
        let call = self.caller.start_with(verb, subject, || config_detail(&change))?;
        call.finish(self.services.schemas.alter_config(subject, change).await)
    }

    /// Returns the converters of a subject, oldest first.
    #[boxed]
    pub async fn list_converters(&self, subject: &str) -> Result<Vec<Converter>, Error> {
        let call = self.caller.start(Verb::ListConverters, subject)?;
        call.finish(self.services.schemas.converters(subject).await)
    }

    /// Adds a converter to a subject, or replaces the one between the same labels.
    ///
    /// # Errors
    /// The permission is missing, the converter is invalid, the subject has no live version or is
    /// read-only, or a limit is reached.
    #[boxed]
    pub async fn set_converter(&self, subject: &str, converter: Converter) -> Result<(), Error> {
        let detail = || format!("from={:?} to={:?}", converter.from, converter.to);
        let call = self.caller.start_with(Verb::SetConverter, subject, detail)?;
        call.finish(self.services.schemas.set_converter(subject, converter).await)
    }

    /// Deletes a converter.
    ///
    /// # Errors
    /// The permission is missing, the converter does not exist, or the subject is read-only.
    #[boxed]
    pub async fn delete_converter(&self, subject: &str, from: &str, to: &str) -> Result<(), Error> {
        let detail = || format!("from={from:?} to={to:?}");
        let call = self.caller.start_with(Verb::DeleteConverter, subject, detail)?;
        call.finish(self.services.schemas.delete_converter(subject, from, to).await)
    }

    fn authorize_references(&self, verb: Verb, definition: &Definition) -> Result<(), Error> {
        definition.references.iter().try_for_each(|reference| {
            self.caller.authorize_for(verb, Right::Read, Kind::Subject, &reference.subject)
        })
    }

    async fn readable_schema(
        &self,
        key: SchemaKey,
        subject: Option<&str>,
    ) -> Result<SchemaInfo, Error> {
        let readable = self.caller.visible(Right::Read, &[Kind::Subject]);
        let mut schema = self.services.schemas.get(key, subject, &readable).await?;
        let may = |right: Right, version: &Version| {
            self.client().allowed(right, Kind::Subject, &version.subject)
        };
        if !schema.versions.iter().any(|version| may(Right::Read, version)) {
            // The error names no subject, because the client may not know that it exists.
            self.caller.audit_denial(Verb::GetSchema.name(), "schema", &schema.id.to_string());
            return Err(
                self.denied(format_args!("read any subject that has the schema with {key}"))
            );
        }
        schema.versions.retain(|version| may(Right::Describe, version));
        Ok(schema)
    }
}

fn config_detail(change: &ConfigChange) -> String {
    fn part(name: &str, value: Option<Option<impl ToString>>) -> Option<String> {
        let value = value?.map_or_else(|| "default".to_owned(), |value| value.to_string());
        Some(format!("{name}={value}"))
    }
    let parts = [
        part("compatibility", change.compatibility),
        part("normalize", change.normalize),
        part("mode", change.mode),
        part("last_id", change.last_id.map(Some)),
        change.force.then(|| "force".to_owned()),
    ];
    // The values are omitted, because the parameters of rules can be secret.
    let contract = change.contract.keys().cloned();
    parts.into_iter().flatten().chain(contract).collect::<Vec<_>>().join(" ")
}
