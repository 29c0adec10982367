//! Converts the requests and responses of the gRPC calls that this crate serves.

use futures_util::future::BoxFuture;
use kontiki_broker::topics::NewTopic;
use kontiki_broker::{Error, Session};
use kontiki_gateway::definitions::DefinitionHandler;
use kontiki_proto::v1;

use crate::{Change, Definition, Note, Owned, Plan, Problem, Scope};

/// The implementation to pass to the gRPC gateway.
#[derive(Debug)]
pub struct Handler;

impl DefinitionHandler for Handler {
    fn export<'a>(
        &self,
        session: &'a Session,
        request: v1::ExportDefinitionsRequest,
    ) -> BoxFuture<'a, Result<v1::ExportDefinitionsResponse, Error>> {
        Box::pin(async move {
            let scope = scope_from_wire(request.scope.unwrap_or_default());
            let definitions = crate::export(session, &scope).await?;
            Ok(v1::ExportDefinitionsResponse {
                definitions: definitions.iter().map(Definition::to_json).collect(),
            })
        })
    }

    fn plan<'a>(
        &self,
        session: &'a Session,
        request: v1::PlanDefinitionsRequest,
    ) -> BoxFuture<'a, Result<v1::PlanDefinitionsResponse, Error>> {
        Box::pin(async move {
            let prune = request.prune.map(scope_from_wire);
            let mut response = v1::PlanDefinitionsResponse::default();
            match crate::plan(session, &request.definitions, prune.as_ref()).await? {
                Ok(Plan { changes, left_behind, opened }) => {
                    response.changes = changes.into_iter().map(change_to_wire).collect();
                    response.left_behind = left_behind.into_iter().map(note_to_wire).collect();
                    response.opened = opened.into_iter().map(note_to_wire).collect();
                }
                Err(problems) => {
                    response.errors = problems.into_iter().map(problem_to_wire).collect()
                }
            }
            Ok(response)
        })
    }

    fn apply<'a>(
        &self,
        session: &'a Session,
        request: v1::ApplyDefinitionRequest,
    ) -> BoxFuture<'a, Result<v1::ApplyDefinitionResponse, Error>> {
        Box::pin(async move {
            let v1::ApplyDefinitionRequest { definition, delete, allow_data_loss, .. } = request;
            crate::apply(session, &definition, delete, allow_data_loss).await?;
            Ok(v1::ApplyDefinitionResponse::default())
        })
    }

    fn owner(&self, session: &Session, name: &str, is_queue: bool) -> Option<String> {
        if is_queue { Owned::Queue(name) } else { Owned::Topic(name) }.owner(session)
    }

    fn sync_mirror<'a>(
        &self,
        session: &'a Session,
        request: v1::SyncMirrorRequest,
    ) -> BoxFuture<'a, Result<v1::SyncMirrorResponse, Error>> {
        Box::pin(async move {
            let v1::SyncMirrorRequest { topic, source, partitions, configs, validate_only, .. } =
                request;
            let (settings, if_not_exists, queue) = (Default::default(), false, None);
            let topic =
                NewTopic { topic, partitions, settings, validate_only, if_not_exists, queue };
            let configs = configs.into_iter().collect();
            let (spec, skipped) = kontiki_kafka::mirror_spec(session, (topic, source), &configs)?;
            session.sync_mirror(spec).await?;
            Ok(v1::SyncMirrorResponse { skipped: skipped.into_iter().collect() })
        })
    }
}

fn scope_from_wire(scope: v1::DefinitionScope) -> Scope {
    Scope { kinds: scope.kinds, prefix: scope.prefix }
}

fn change_to_wire(change: Change) -> v1::DefinitionChange {
    let json = change.to_json();
    let Change { index, definition, report, .. } = change;
    let action = match index {
        None => "delete",
        Some(_) if report.is_new => "create",
        Some(_) => "update",
    };
    let mut wire = v1::DefinitionChange::default();
    (wire.action, wire.index, wire.differences) = (action.to_owned(), index, report.differences);
    (wire.object, wire.definition) = (definition.title(), json);
    (wire.data_loss, wire.warnings) = (report.data_loss, report.warnings);
    wire
}

fn note_to_wire(Note { object, detail }: Note) -> v1::DefinitionNote {
    let mut wire = v1::DefinitionNote::default();
    (wire.object, wire.detail) = (object, detail);
    wire
}

fn problem_to_wire(Problem { index, key, message }: Problem) -> v1::DefinitionError {
    let mut wire = v1::DefinitionError::default();
    (wire.index, wire.key, wire.message) = (index, key, message);
    wire
}
