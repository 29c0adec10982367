//! `CreateQueue`, `GetQueueUrl`, `SetQueueAttributes`, `PurgeQueue` and `DeleteQueue`.

use kontiki_broker::access::policy::Sqs;
use kontiki_broker::access::{Kind as ResourceKind, Right};
use kontiki_broker::queues::{Create, QueueInfo};
use kontiki_broker::{Code as BrokerCode, Kind};

use super::settings::{self, SettingsChange};
use super::{attributes, tags};
use crate::call::{AuthorizedQueue, RequestContext};
use crate::fault::{Code, Fault};
use crate::names;
use crate::wire::Writer;

const NAME_BYTES_MAX: usize = 80;

pub(super) async fn create(call: &RequestContext<'_>, out: &mut Writer) -> Result<(), Fault> {
    let name = call.input.required("QueueName")?;
    let requested = call.input.text_map(attributes::MEMBER)?;
    let fifo = settings::parse_bool("FifoQueue", requested.get("FifoQueue").unwrap_or(&"false"))?;
    check_name(name, fifo)?;
    call.authorize(call.session, Right::Create, ResourceKind::Queue, name)?;
    let url = call.options().queue_url(&call.origin()?, name);
    let mut change = SettingsChange::for_new_queue(fifo);
    change.read(call, name, fifo)?;
    tags::add_initial(call, &mut change)?;
    let existing = || call.gateway.catalog.queue_info(name);
    call.session.catalog_barrier().await?;
    if let Ok(queue) = existing() {
        check_same_attributes(call, &queue, &change)?;
        call.session.await_catalog_sync().await;
    } else {
        let (queue, settings) = (name.to_owned(), change.set.clone());
        let create = Create { queue, settings, validate_only: false, if_not_exists: true };
        match call.session.create_queue(create).await {
            // Another client created the queue first, or a topic has this name.
            Err(error) if error.kind == Kind::Exists => {
                check_same_attributes(call, &existing().map_err(|_| error)?, &change)?;
            }
            result => drop(result?),
        }
    }
    out.text("QueueUrl", &url);
    Ok(())
}

fn check_name(name: &str, fifo: bool) -> Result<(), Fault> {
    if names::is_valid_name(name, fifo, NAME_BYTES_MAX) {
        return Ok(());
    }
    Err(Fault::invalid(if fifo {
        "The name of a FIFO queue can only include alphanumeric characters, hyphens, or \
         underscores, must end with .fifo suffix and be 1 to 80 in length."
    } else {
        "Can only include alphanumeric characters, hyphens, or underscores. 1 to 80 in length"
    }))
}

/// Checks that an existing queue has the requested attributes, which makes `CreateQueue` succeed.
fn check_same_attributes(
    call: &RequestContext<'_>,
    queue: &QueueInfo,
    requested: &SettingsChange,
) -> Result<(), Fault> {
    // The default depends on the nodes, so a queue without the attribute matches any value.
    let wants_sse = requested.normalized.get("SqsManagedSseEnabled").is_some_and(|it| it == "true");
    for (name, value) in attributes::from_queue(queue, call.options(), wants_sse) {
        if requested
            .normalized
            .get(name)
            .is_some_and(|requested| *requested != value.unwrap_or_default())
        {
            return Err(Code::QueueNameExists.with(format!(
                "A queue already exists with the same name and a different value for attribute \
                 {name}"
            )));
        }
    }
    // The cluster's health warns only about queues that store the attribute.
    let is_stored = queue.settings.labels.contains_key("sqs.SqsManagedSseEnabled");
    if wants_sse && !is_stored && !call.session.is_encrypted_at_rest() {
        call.session.require_encryption("SqsManagedSseEnabled")?;
        tracing::warn!(
            queue = %queue.name,
            "CreateQueue requested encryption, but the existing queue is not encrypted: turn \
             on encryption at rest on every node (storage.key_file)"
        );
    }
    Ok(())
}

pub(super) fn url(call: &RequestContext<'_>, out: &mut Writer) -> Result<(), Fault> {
    let options = call.options();
    if call.input.text("QueueOwnerAWSAccountId")?.is_some_and(|owner| owner != options.account) {
        return Err(options.wrong_account_error());
    }
    let queue = call.queue_named(call.input.required("QueueName")?, Sqs::GetQueueUrl, None)?;
    out.text("QueueUrl", &options.queue_url(&call.origin()?, &queue.info.name));
    Ok(())
}

pub(super) async fn set(
    call: &RequestContext<'_>,
    queue: &AuthorizedQueue<'_>,
) -> Result<(), Fault> {
    if call.input.map(attributes::MEMBER)?.is_empty() {
        return Err(Fault::missing("Attribute.Name"));
    }
    let mut change = SettingsChange::default();
    change.read(call, &queue.info.name, queue.info.settings.fifo)?;
    if queue.info.settings.fifo && change.set.contains_key("delay_ms") {
        change.setting("retroactive_delay", true);
    }
    change.label("LastModifiedTimestamp", call.session.wall_ms() / 1_000);
    change.apply(queue).await
}

pub(super) async fn purge(queue: &AuthorizedQueue<'_>) -> Result<(), Fault> {
    let QueueInfo { name, settings, .. } = &queue.info;
    match queue.session.purge_queue(name).await {
        Err(error) if error.code == BrokerCode::PURGE_TOO_SOON => Err(Code::PurgeQueueInProgress
            .with(format!(
                "Only one PurgeQueue operation on {name} is allowed every {} seconds.",
                settings.purge_interval_ms / 1_000
            ))),
        result => Ok(result.map(drop)?),
    }
}

pub(super) async fn delete(queue: &AuthorizedQueue<'_>) -> Result<(), Fault> {
    Ok(queue.session.delete_queue(&queue.info.name).await?)
}
