//! Registers, deletes, imports and reads schemas. Each call goes to a random node.

use futures_util::future::join;
use kontiki_checks::history::schemas::{
    IMPORT_SUBJECT, QUEUE_SUBJECT, Schema, SchemasCall as Call, SchemasResponse as Response,
};
use kontiki_client::v1::{self, ErrorKind};

use crate::clients::schemas::actor::{Actor, Registration};
use crate::clients::schemas::wire;

/// The writers move to a new subject at this interval, which keeps the schemas small.
const SUBJECT_MS: u64 = 4_000;

pub(crate) async fn write(actor: Actor<'_>) {
    while !actor.is_stopped() {
        match actor.random(0..10) {
            0..6 => Box::pin(evolve(&actor)).await,
            6..8 => Box::pin(delete(&actor)).await,
            _ => Box::pin(import(&actor)).await,
        };
        actor.pause(100..600).await;
    }
}

pub(crate) async fn read(actor: Actor<'_>) {
    while !actor.is_stopped() {
        let count = if actor.chance(70) { 1 } else { usize::MAX };
        if let Some(Registration { subject, version, .. }) = actor.recent(count) {
            join(get(&actor, version.id), describe(&actor, &subject)).await;
        }
        actor.pause(50..400).await;
    }
}

/// Adds a field to the latest version. Often it also tries to add another field to that same
/// version, so that only one of the two registrations may succeed.
async fn evolve(actor: &Actor<'_>) -> Option<()> {
    let subject = format!("subject-{}", actor.shared.environment.trace.now() / SUBJECT_MS);
    let Response::Versions(live) = describe(actor, &subject).await? else { return None };
    let mut fields = 0_u32;
    if let Some(latest) = live.last() {
        let Response::Schema(schema) = get(actor, latest.id).await? else { return None };
        fields = schema.fields;
    }
    let next = || Schema { title: actor.unique(), fields: fields | (1 << actor.random(0..32)) };
    let first = register(actor, &subject, next(), 0);
    match (actor.random(0..10), actor.recent(10)) {
        (0..4, _) => join(first, register(actor, &subject, next(), 0)).await.0?,
        // An earlier schema, which may be incompatible, deleted, or in another subject.
        (4, Some(old)) => join(first, register(actor, &subject, old.schema, 0)).await.0?,
        _ => first.await?,
    };
    describe(actor, &subject).await.map(drop)
}

/// Soft-deletes a recent version or its whole subject, and usually deletes it permanently too.
async fn delete(actor: &Actor<'_>) -> Option<()> {
    let is_deletable = |it: &Registration| ![QUEUE_SUBJECT, IMPORT_SUBJECT].contains(&&*it.subject);
    let Registration { subject, version, .. } = actor.recent(4).filter(is_deletable)?;
    let number = actor.chance(85).then_some(version.number);
    for is_permanent in [false, true] {
        if is_permanent && actor.chance(30) {
            break;
        }
        let mut request = v1::DeleteSchemasRequest::default();
        (request.subject, request.version) = (subject.clone(), number);
        request.permanent = is_permanent;
        let call = Call::Delete { subject: subject.clone(), version: number, is_permanent };
        let admin = actor.any_node();
        let work = async { admin.delete_schemas(request).await.map(|_| Response::Done) };
        actor.op(call, Box::pin(work)).await;
        get(actor, version.id).await;
    }
    Some(())
}

/// Imports a known or new schema with an id that is taken, was deleted, or is about to be assigned.
async fn import(actor: &Actor<'_>) -> Option<()> {
    let old = actor.recent(6)?;
    let schema =
        if actor.chance(30) { old.schema } else { Schema { title: actor.unique(), fields: 1 } };
    let id = old.version.id + if actor.chance(50) { 0 } else { actor.random(1..6) };
    register(actor, IMPORT_SUBJECT, schema, id).await.map(drop)
}

/// Registers a schema, and returns it if that was acknowledged.
pub(crate) async fn register(
    actor: &Actor<'_>,
    subject: &str,
    schema: Schema,
    id: u32,
) -> Option<Schema> {
    let admin = actor.any_node();
    let work = async {
        let response = admin.register_schema(wire::registration(subject, schema, id)).await?;
        Ok(Response::Registered(wire::version(&response.version.unwrap_or_default())))
    };
    let call = Call::Register { subject: subject.to_owned(), schema, id };
    let Response::Registered(version) = actor.op(call, Box::pin(work)).await? else { return None };
    let registration = Registration { subject: subject.to_owned(), schema, version };
    actor.shared.registrations.borrow_mut().push(registration);
    Some(schema)
}

async fn get(actor: &Actor<'_>, id: u32) -> Option<Response> {
    let (admin, mut request) = (actor.any_node(), v1::GetSchemaRequest::default());
    request.id = id;
    let work = async {
        match admin.get_schema(request).await {
            Ok(found) => Ok(Response::Schema(wire::schema(&found.schema.unwrap_or_default().text))),
            Err(error) if error.kind == ErrorKind::NotFound => Ok(Response::Missing),
            Err(error) => Err(error),
        }
    };
    actor.op(Call::Get(id), Box::pin(work)).await
}

async fn describe(actor: &Actor<'_>, subject: &str) -> Option<Response> {
    let (admin, mut request) = (actor.any_node(), v1::DescribeSubjectRequest::default());
    request.subject = subject.to_owned();
    let work = async {
        match admin.describe_subject(request).await {
            Ok(found) => Ok(Response::Versions(found.versions.iter().map(wire::version).collect())),
            Err(error) if error.kind == ErrorKind::NotFound => Ok(Response::Versions(Vec::new())),
            Err(error) => Err(error),
        }
    };
    actor.op(Call::Describe(subject.to_owned()), Box::pin(work)).await
}
