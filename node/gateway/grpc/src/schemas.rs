//! `kontiki.v1.Schemas`.

use kontiki_broker::Error;
use kontiki_broker::schemas::{
    Compatibility, ConfigChange, Configs, Converter, Definition, Format, Mode, Reference,
    Registration, SchemaKey, Scope, Selector, Subjects, Version, contract,
};
use kontiki_proto::v1;
use kontiki_proto::v1::schemas_server::Schemas;

use crate::call::calls;
use crate::{Service, fields};

/// Maximum and default number of subjects in a page.
const SUBJECTS_MAX: usize = 1_000;

calls! {
    impl Schemas {
        timed self::register_schema(RegisterSchemaRequest) -> RegisterSchemaResponse;
        timed self::check_schema(CheckSchemaRequest) -> CheckSchemaResponse;
        timed self::lookup_schema(LookupSchemaRequest) -> LookupSchemaResponse;
        timed self::get_schema(GetSchemaRequest) -> GetSchemaResponse;
        timed self::get_schema_version(GetSchemaVersionRequest) -> GetSchemaVersionResponse;
        timed self::list_subjects(ListSubjectsRequest) -> ListSubjectsResponse;
        timed self::describe_subject(DescribeSubjectRequest) -> DescribeSubjectResponse;
        timed self::delete_schemas(DeleteSchemasRequest) -> DeleteSchemasResponse;
        timed self::get_schema_config(GetSchemaConfigRequest) -> SchemaConfig;
        timed self::alter_schema_config(AlterSchemaConfigRequest) -> SchemaConfig;
        timed self::set_converter(SetConverterRequest) -> SetConverterResponse;
        timed self::delete_converter(DeleteConverterRequest) -> DeleteConverterResponse;
    }
}

async fn register_schema(
    service: &Service,
    request: v1::RegisterSchemaRequest,
) -> Result<v1::RegisterSchemaResponse, Error> {
    let registration = Registration {
        subject: request.subject,
        definition: definition_from_wire(request.schema)?,
        label: request.label,
        normalize: request.normalize,
        id: Some(request.id).filter(|id| *id != 0),
        version: Some(request.version).filter(|version| *version != 0),
    };
    let version = service.session.register_schema(registration).await?;
    Ok(v1::RegisterSchemaResponse { version: Some(version_to_wire(&version)) })
}

async fn check_schema(
    service: &Service,
    request: v1::CheckSchemaRequest,
) -> Result<v1::CheckSchemaResponse, Error> {
    let definition = definition_from_wire(request.schema)?;
    let against = (request.version != 0).then_some(Selector::Number(request.version));
    let found = service.session.check_schema(&request.subject, definition, against, false).await?;
    Ok(v1::CheckSchemaResponse { incompatibilities: found })
}

async fn lookup_schema(
    service: &Service,
    request: v1::LookupSchemaRequest,
) -> Result<v1::LookupSchemaResponse, Error> {
    let v1::LookupSchemaRequest { subject, schema, normalize, deleted, .. } = request;
    let definition = definition_from_wire(schema)?;
    let found = service.session.lookup_schema(&subject, definition, normalize, deleted).await?;
    Ok(v1::LookupSchemaResponse { version: Some(version_to_wire(&found)) })
}

async fn get_schema(
    service: &Service,
    request: v1::GetSchemaRequest,
) -> Result<v1::GetSchemaResponse, Error> {
    let found = service.session.get_schema(SchemaKey::Id(request.id)).await?;
    Ok(v1::GetSchemaResponse {
        schema: Some(definition_to_wire(&found.definition)),
        versions: found.versions.iter().map(version_to_wire).collect(),
    })
}

async fn get_schema_version(
    service: &Service,
    request: v1::GetSchemaVersionRequest,
) -> Result<v1::GetSchemaVersionResponse, Error> {
    let v1::GetSchemaVersionRequest { subject, version, deleted, .. } = request;
    let found = service.session.get_schema_version(&subject, selector(version), deleted).await?;
    let mut response = v1::GetSchemaVersionResponse::default();
    // A version that other schemas refer to cannot be deleted.
    if !found.is_deleted {
        let number = Selector::Number(found.version);
        response.referenced_by = service.session.schema_referenced_by(&subject, number).await?;
    }
    response.schema = Some(definition_to_wire(&found.definition));
    response.version = Some(version_to_wire(&found));
    Ok(response)
}

async fn list_subjects(
    service: &Service,
    request: v1::ListSubjectsRequest,
) -> Result<v1::ListSubjectsResponse, Error> {
    let v1::ListSubjectsRequest { prefix, after, limit, deleted, .. } = request;
    let limit = match fields::in_range("limit", limit, SUBJECTS_MAX)? {
        0 => SUBJECTS_MAX,
        limit => limit,
    };
    let query =
        Subjects { prefix, after, limit: limit + 1, with_deleted: deleted, scope: Scope::Names };
    let mut response = v1::ListSubjectsResponse {
        subjects: service.session.list_subjects(query).await?,
        ..Default::default()
    };
    response.more = response.subjects.len() > limit;
    response.subjects.truncate(limit);
    Ok(response)
}

async fn describe_subject(
    service: &Service,
    request: v1::DescribeSubjectRequest,
) -> Result<v1::DescribeSubjectResponse, Error> {
    let subject = &request.subject;
    let versions = service.session.list_schema_versions(subject, request.deleted).await?;
    let mut response = v1::DescribeSubjectResponse::default();
    if versions.iter().any(|version| !version.is_deleted) {
        let converters = service.session.list_converters(subject).await?;
        response.converters = converters.into_iter().map(converter_to_wire).collect();
    }
    response.versions = versions.iter().map(version_to_wire).collect();
    Ok(response)
}

async fn delete_schemas(
    service: &Service,
    request: v1::DeleteSchemasRequest,
) -> Result<v1::DeleteSchemasResponse, Error> {
    let v1::DeleteSchemasRequest { subject, version, permanent, .. } = request;
    let version = version.map(selector);
    let versions = service.session.delete_schemas(&subject, version, permanent).await?;
    Ok(v1::DeleteSchemasResponse { versions })
}

async fn get_schema_config(
    service: &Service,
    request: v1::GetSchemaConfigRequest,
) -> Result<v1::SchemaConfig, Error> {
    Ok(config_to_wire(&service.session.schema_config(&request.subject).await?))
}

async fn alter_schema_config(
    service: &Service,
    request: v1::AlterSchemaConfigRequest,
) -> Result<v1::SchemaConfig, Error> {
    let v1::AlterSchemaConfigRequest {
        subject,
        compatibility,
        mode,
        force,
        normalize,
        last_id,
        contract: settings,
        ..
    } = request;
    let levels = "NONE, BACKWARD, FORWARD or FULL, the last three also with _TRANSITIVE";
    let compatibility =
        parse_setting("compatibility", compatibility, Compatibility::from_name, levels)?;
    let modes = "READWRITE, READONLY, READONLY_OVERRIDE or IMPORT";
    let mode = parse_setting("mode", mode, Mode::from_name, modes)?;
    let normalize =
        parse_setting("normalize", normalize, |text| text.parse::<bool>().ok(), "true or false")?;
    let contract = contract::parse_change(settings.as_deref().unwrap_or(contract::NONE))?;
    let change = ConfigChange { compatibility, normalize, mode, force, last_id, contract };
    Ok(config_to_wire(&service.session.alter_schema_config(&subject, change).await?))
}

async fn set_converter(
    service: &Service,
    request: v1::SetConverterRequest,
) -> Result<v1::SetConverterResponse, Error> {
    let Some(wire) = request.converter else {
        return Err(Error::invalid("converter", "absent", "a converter"));
    };
    let converter = Converter { from: wire.from_version, to: wire.to_version, patch: wire.patch };
    service.session.set_converter(&request.subject, converter).await?;
    Ok(v1::SetConverterResponse::default())
}

async fn delete_converter(
    service: &Service,
    request: v1::DeleteConverterRequest,
) -> Result<v1::DeleteConverterResponse, Error> {
    let v1::DeleteConverterRequest { subject, from_version, to_version, .. } = request;
    service.session.delete_converter(&subject, &from_version, &to_version).await?;
    Ok(v1::DeleteConverterResponse::default())
}

fn selector(version: u32) -> Selector {
    if version == 0 { Selector::Latest } else { Selector::Number(version) }
}

/// Parses a change of a setting: `None` leaves it, and `Some(None)` resets it.
fn parse_setting<T>(
    field: &str,
    text: Option<String>,
    parse: fn(&str) -> Option<T>,
    expected: &str,
) -> Result<Option<Option<T>>, Error> {
    let Some(text) = text else { return Ok(None) };
    match parse(&text) {
        None if !text.is_empty() => {
            let shown: String = text.chars().take(64).collect();
            Err(Error::invalid(field, format!("{shown:?}"), expected))
        }
        parsed => Ok(Some(parsed)),
    }
}

fn definition_from_wire(schema: Option<v1::Schema>) -> Result<Definition, Error> {
    let schema = schema.ok_or_else(|| Error::invalid("schema", "absent", "a schema"))?;
    let format = match v1::SchemaFormat::try_from(schema.format) {
        Ok(v1::SchemaFormat::Avro) => Format::Avro,
        Ok(v1::SchemaFormat::Json) => Format::Json,
        Ok(v1::SchemaFormat::Protobuf) => Format::Protobuf,
        Ok(v1::SchemaFormat::Unspecified) | Err(_) => {
            let expected = "SCHEMA_FORMAT_AVRO, SCHEMA_FORMAT_JSON or SCHEMA_FORMAT_PROTOBUF";
            return Err(Error::invalid("schema.format", schema.format, expected));
        }
    };
    let reference =
        |v1::SchemaReference { name, subject, version, .. }| Reference { name, subject, version };
    Ok(Definition {
        format,
        text: schema.text,
        references: schema.references.into_iter().map(reference).collect(),
        metadata: schema.metadata,
        rule_set: schema.rule_set,
    })
}

fn definition_to_wire(definition: &Definition) -> v1::Schema {
    let reference = |reference: &Reference| {
        let mut wire = v1::SchemaReference::default();
        (wire.name, wire.subject) = (reference.name.clone(), reference.subject.clone());
        wire.version = reference.version;
        wire
    };
    let mut wire = v1::Schema::default();
    wire.set_format(match definition.format {
        Format::Avro => v1::SchemaFormat::Avro,
        Format::Json => v1::SchemaFormat::Json,
        Format::Protobuf => v1::SchemaFormat::Protobuf,
    });
    wire.text.clone_from(&definition.text);
    wire.metadata.clone_from(&definition.metadata);
    wire.rule_set.clone_from(&definition.rule_set);
    wire.references = definition.references.iter().map(reference).collect();
    wire
}

fn version_to_wire(version: &Version) -> v1::SchemaVersion {
    let mut wire = v1::SchemaVersion::default();
    (wire.subject, wire.label) = (version.subject.clone(), version.label.clone());
    (wire.version, wire.id, wire.deleted) = (version.version, version.id, version.is_deleted);
    wire
}

fn converter_to_wire(Converter { from, to, patch }: Converter) -> v1::Converter {
    let mut wire = v1::Converter::default();
    (wire.from_version, wire.to_version, wire.patch) = (from, to, patch);
    wire
}

fn config_to_wire(configs: &Configs) -> v1::SchemaConfig {
    let mut wire = v1::SchemaConfig {
        compatibility: configs.compatibility.name().to_owned(),
        mode: configs.mode.name().to_owned(),
        normalize: configs.normalize,
        last_id: configs.last_id,
        own_compatibility: configs.own.compatibility.map(|level| level.name().to_owned()),
        own_normalize: configs.own.normalize,
        ..Default::default()
    };
    wire.own_contract.clone_from(&configs.own.contract);
    wire
}
