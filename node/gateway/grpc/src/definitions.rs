//! `kontiki.v1.Definitions`: exports and applies the definitions of objects.

use kontiki_broker::Error;
use kontiki_definitions::{Change, Definition, Problem, Scope};
use kontiki_proto::latest as v1;
use kontiki_proto::latest::definitions_server::Definitions;

use super::Service;
use super::call::calls;

calls! {
    impl Definitions {
        timed self::export_definitions(ExportDefinitionsRequest) -> ExportDefinitionsResponse;
        timed self::plan_definitions(PlanDefinitionsRequest) -> PlanDefinitionsResponse;
        timed self::apply_definition(ApplyDefinitionRequest) -> ApplyDefinitionResponse;
    }
}

async fn export_definitions(
    service: &Service,
    request: v1::ExportDefinitionsRequest,
) -> Result<v1::ExportDefinitionsResponse, Error> {
    let scope = scope_from_wire(request.scope.unwrap_or_default());
    let definitions = kontiki_definitions::export(&service.session, &scope).await?;
    let mut response = v1::ExportDefinitionsResponse::default();
    response.definitions = definitions.iter().map(Definition::to_json).collect();
    Ok(response)
}

async fn plan_definitions(
    service: &Service,
    request: v1::PlanDefinitionsRequest,
) -> Result<v1::PlanDefinitionsResponse, Error> {
    let prune = request.prune.map(scope_from_wire);
    let mut response = v1::PlanDefinitionsResponse::default();
    match kontiki_definitions::plan(&service.session, &request.definitions, prune.as_ref()).await? {
        Ok(changes) => response.changes = changes.into_iter().map(change_to_wire).collect(),
        Err(problems) => response.errors = problems.into_iter().map(problem_to_wire).collect(),
    }
    Ok(response)
}

async fn apply_definition(
    service: &Service,
    request: v1::ApplyDefinitionRequest,
) -> Result<v1::ApplyDefinitionResponse, Error> {
    let v1::ApplyDefinitionRequest { definition, delete, allow_data_loss, .. } = request;
    kontiki_definitions::apply(&service.session, &definition, delete, allow_data_loss).await?;
    Ok(v1::ApplyDefinitionResponse::default())
}

fn scope_from_wire(scope: v1::DefinitionScope) -> Scope {
    Scope { kinds: scope.kinds, prefix: scope.prefix }
}

fn change_to_wire(Change { index, definition, report }: Change) -> v1::DefinitionChange {
    let action = match index {
        None => "delete",
        Some(_) if report.is_new => "create",
        Some(_) => "update",
    };
    let mut wire = v1::DefinitionChange::default();
    (wire.action, wire.index, wire.differences) = (action.to_owned(), index, report.differences);
    (wire.object, wire.definition) = (definition.title(), definition.to_json());
    (wire.data_loss, wire.warnings) = (report.data_loss, report.warnings);
    wire
}

fn problem_to_wire(Problem { index, key, message }: Problem) -> v1::DefinitionError {
    let mut wire = v1::DefinitionError::default();
    (wire.index, wire.key, wire.message) = (index, key, message);
    wire
}
