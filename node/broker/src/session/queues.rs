//! Queues, their messages, requests and replies.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_access::{Kind, Principal, Right};
use kontiki_base::{Code, Error, Kind as ErrorKind, violation};
use kontiki_proto::v1::ListQueuesRequest;
use kontiki_queues::requests::{Reply, ReplyMessage, Request};
use kontiki_queues::{
    Attachment, Create, Departure, Description, Message, PeekPage, QueueInfo, QueueListing,
    QueueSettings, Receive, Redrive, RedriveHandle, Send, SendOutcome, Settle, SettlementResult,
    Status, Task,
};
use kontiki_shards::boxed;
use kontiki_topics::Locator;
use tokio::time::Instant;

use crate::counters::Verb;
use crate::headers;
use crate::session::audit::{self, Call};
use crate::session::caller::first_failure;
use crate::session::redaction::{
    HIDDEN, omit_conflicting_value, refuse_placeholders, remove_placeholders,
};
use crate::session::{Destination, Protocol, Session, spans};

/// Setting values as strings, by name.
type SettingMap = BTreeMap<String, String>;

fn labels(settings: &SettingMap) -> impl Iterator<Item = &str> {
    settings.keys().filter_map(|name| name.strip_prefix("label."))
}

impl Session {
    /// Creates a queue. Returns its id and name; the name is generated if the request has none.
    #[boxed]
    pub async fn create_queue(&self, create: Create) -> Result<(u64, String), Error> {
        self.create_queue_if(create, Locator::Balanced, |queue, settings| {
            self.check_route(Verb::CreateQueue, queue, Destination::dead_letter(settings))
        })
        .await
    }

    /// Creates a queue whose settings may come from a RabbitMQ policy. The client needs permission
    /// only for the dead-letter destination that it named itself (`requested`), not for one that
    /// the policy sets. As in RabbitMQ, this node preferably becomes the queue's leader.
    #[boxed]
    pub async fn declare_queue(
        &self,
        create: Create,
        requested: Option<Destination<'_>>,
    ) -> Result<(u64, String), Error> {
        self.create_queue_if(create, Locator::ClientLocal, |queue, _| {
            self.check_route(Verb::CreateQueue, queue, requested)
        })
        .await
    }

    async fn create_queue_if(
        &self,
        mut create: Create,
        locator: Locator,
        permit: impl FnOnce((Kind, &str), &QueueSettings) -> Result<(), Error>,
    ) -> Result<(u64, String), Error> {
        let _turn = self.turn().await;
        // Generate the name first, so that access rules apply to it and not to the empty name.
        if create.queue.is_empty() {
            create.queue = format!("kontiki.gen-{}", self.unique_name());
        }
        let name = create.queue.clone();
        let detail = || audit::settings(&create.settings, &[], create.validate_only);
        let call = self.caller.start_with(Verb::CreateQueue, &name, detail)?;
        let call = call.ensure(self.check_labels(labels(&create.settings)))?;
        let call = call.ensure(refuse_placeholders(&create.settings))?;
        let call =
            call.ensure(self.check_schema_subject(Verb::CreateQueue, &create.settings).await)?;
        let permit = |settings: &QueueSettings| {
            let stored = self.services.queues.queue_info(&name).ok();
            self.check_encryption(stored.as_ref().map(|it| &it.settings.labels), &settings.labels)?;
            permit((Kind::Queue, &name), settings)
        };
        call.finish(Box::pin(self.services.queues.create_queue(create, locator, permit)).await)
    }

    /// Changes settings of a queue. Returns all of its settings after the change.
    ///
    /// # Errors
    /// The queue does not exist, a setting is invalid, or the catalog is unavailable.
    #[boxed]
    pub async fn alter_queue(
        &self,
        name: &str,
        set: SettingMap,
        reset: Vec<String>,
        validate_only: bool,
    ) -> Result<SettingMap, Error> {
        self.alter_queue_if(name, set, reset, validate_only, |_: &QueueSettings| true).await
    }

    /// Changes settings of a queue if its current settings satisfy `precondition`. The check and
    /// the change are atomic.
    ///
    /// # Errors
    /// As [`Self::alter_queue`], or a conflict if the precondition does not hold.
    pub async fn alter_queue_if(
        &self,
        name: &str,
        mut set: SettingMap,
        mut reset: Vec<String>,
        validate_only: bool,
        precondition: impl FnOnce(&QueueSettings) -> bool,
    ) -> Result<SettingMap, Error> {
        let _turn = self.turn().await;
        remove_placeholders(&mut set, &mut reset);
        let detail = || audit::settings(&set, &reset, validate_only);
        let call = self.caller.start_with(Verb::AlterQueue, name, detail)?;
        let call = call.ensure(self.check_labels(labels(&set)))?;
        let call = call.ensure(self.check_schema_subject(Verb::AlterQueue, &set).await)?;
        let names_exchange = set.contains_key("dead_letter_exchange");
        let names_key = set.contains_key("dead_letter_routing_key");
        let permit = |old: &QueueSettings, new: &QueueSettings| {
            if !precondition(old) {
                let detail =
                    format!("the settings of queue {name:?} have changed; read them again");
                return Err(Error::new(ErrorKind::Conflict, Code::QUEUE_SETTINGS_CHANGED, detail));
            }
            self.check_encryption(Some(&old.labels), &new.labels)?;
            let [old, new] = [old, new].map(Destination::dead_letter);
            let changed = new.filter(|_| new != old);
            self.check_route(Verb::AlterQueue, (Kind::Queue, name), changed).map_err(|mut error| {
                // The part of the route that the request leaves unchanged may be hidden.
                if let Some(Destination::Exchange { name: exchange, .. }) = changed {
                    if !names_exchange && !self.may_describe(Kind::Exchange, exchange) {
                        error.detail = error.detail.replace(&format!("{exchange:?}"), HIDDEN);
                    }
                    if !names_key {
                        self.caller.redact_text(&self.services.node, &mut error.detail);
                    }
                }
                error
            })
        };
        let altered = self.services.queues.alter_queue(name, set, reset, validate_only, permit);
        let mut settings = call.finish(Box::pin(altered).await).map_err(omit_conflicting_value)?;
        self.redact_queue_settings(name, &mut settings);
        Ok(settings)
    }

    /// Returns a queue's settings and message counts.
    #[boxed]
    pub async fn describe_queue(&self, name: &str) -> Result<Description, Error> {
        let call = self.caller.start(Verb::DescribeQueue, name)?;
        let mut description = call.finish(self.services.queues.describe_queue(name).await)?;
        self.redact_queue_settings(name, &mut description.settings);
        Ok(description)
    }

    /// Looks up a queue in this node's copy of the catalog; any permission on the queue is enough.
    /// Not counted as a request: gateways call it while handling one.
    pub fn queue_info(&self, name: &str) -> Result<QueueInfo, Error> {
        self.caller.authorize_verb(Verb::DescribeQueue, name)?;
        self.services.queues.queue_info(name)
    }

    /// Returns up to `max` queues whose names start with `prefix` and sort after `after`. Omits
    /// queues that the client may not see.
    pub fn queue_infos(
        &self,
        prefix: &str,
        after: &str,
        max: u32,
    ) -> Result<Vec<QueueInfo>, Error> {
        let visible = self.caller.visible(Right::Describe, &[Kind::Queue]);
        self.services.queues.queue_infos(prefix, after, max, &visible)
    }

    /// Marks a queue as in use, which restarts its `expires_ms` timer.
    pub async fn renew_queue(&self, name: &str) -> Result<(), Error> {
        self.caller.authorize_verb(Verb::DescribeQueue, name)?;
        self.services.queues.redeclare(name).await;
        Ok(())
    }

    /// Deletes a queue with its messages. The name can be reused as soon as this returns.
    #[boxed]
    pub async fn delete_queue(&self, name: &str) -> Result<(), Error> {
        let _turn = self.turn().await;
        let call = self.caller.start(Verb::DeleteQueue, name)?;
        let result = self.services.queues.delete_queue(name).await;
        call.finish(result)
    }

    /// Deletes the messages awaiting delivery in a queue. Returns their number.
    #[boxed]
    pub async fn purge_queue(&self, name: &str) -> Result<u64, Error> {
        let call = self.caller.start_purge(name)?;
        // A native purge leaves every leased message, but an AMQP purge only the delivered ones.
        let includes_read_ahead = self.caller.protocol == Protocol::Amqp;
        let result = self.services.queues.purge_queue(name, includes_read_ahead).await;
        call.finish(result)
    }

    /// Returns a page of queues sorted by name, and whether more follow.
    #[boxed]
    pub async fn list_queues(
        &self,
        list: ListQueuesRequest,
    ) -> Result<(Vec<QueueListing>, bool), Error> {
        let call = self.caller.start(Verb::ListQueues, "")?;
        let visible = self.caller.visible(Right::Describe, &[Kind::Queue]);
        let result = self.services.queues.list_queues(list, &visible).await;
        call.finish(result)
    }

    /// Returns those of the named queues that exist and that the client may see, with their counts.
    #[boxed]
    pub async fn count_queues(&self, mut names: Vec<String>) -> Result<Vec<QueueListing>, Error> {
        let call = self.caller.start(Verb::ListQueues, "")?;
        names.retain(|name| self.caller.may_see(Kind::Queue, name));
        call.finish(Ok(self.services.queues.count_queues(&names).await))
    }

    /// Sends messages. Their order in the queue is fixed as soon as this returns; the future
    /// resolves to a result for each message once a quorum has them on disk.
    ///
    /// # Errors
    /// An unknown queue, invalid message, refused header or exceeded limit. Nothing is stored.
    pub fn send(
        &self,
        mut send: Send,
    ) -> impl Future<Output = Result<Vec<SendOutcome>, Error>> + std::marker::Send + use<> {
        let span = spans::send(self.caller.protocol, &send.queue, &send.messages);
        let permitted = self.caller.check(Verb::Send, &send.queue);
        let checked = permitted
            .and_then(|()| headers::sanitize_all(self.caller.protocol, &mut send.messages));
        let pending = checked.map(|()| self.services.queues.send(send));
        let caller = self.caller.clone();
        async move {
            let sent = match pending {
                Ok(pending) => pending.await,
                Err(error) => Err(error),
            };
            span.set_ids(sent.iter().flatten().map(|it| &it.message_id));
            span.finish(sent.as_ref().err());
            caller.finish(Verb::Send, sent)
        }
    }

    /// Leases messages, waiting until at least one is available or the wait times out.
    pub async fn receive(&self, mut receive: Receive) -> Result<Vec<Message>, Error> {
        let call = self.caller.start(Verb::Receive, &receive.queue)?;
        if self.caller.protocol == Protocol::Amqp {
            // In AMQP, deliveries are spread evenly over consumers. A receive without a consumer id
            // is a `basic.get`, which does not register a consumer.
            (receive.unregistered, receive.evenly) = (receive.consumer.is_empty(), true);
        }
        receive.recipient.protocol = Some(self.caller.protocol.name());
        receive.recipient.address = self.caller.client.from();
        if let Principal::User(name) = self.caller.client.principal() {
            receive.recipient.user = Some(Arc::clone(name));
        }
        self.record_consumer(&receive);
        let result = self.receive_while_permitted(receive).await;
        call.finish(result)
    }

    /// Settles leased messages. Returns a result for each receipt.
    ///
    /// # Errors
    /// The queue does not exist, or the number of receipts is out of range.
    pub async fn settle(
        &self,
        queue: &str,
        settlements: Vec<Settle>,
    ) -> Result<Vec<Result<SettlementResult, Error>>, Error> {
        self.settle_by(queue, settlements, None).await
    }

    /// Like [`settle`](Self::settle), but the leader may wait until `deferred_until` for another
    /// write, so that the two share a commit.
    pub async fn settle_by(
        &self,
        queue: &str,
        settlements: Vec<Settle>,
        deferred_until: Option<Instant>,
    ) -> Result<Vec<Result<SettlementResult, Error>>, Error> {
        let call = self.caller.start(Verb::Settle, queue)?;
        let span = spans::settle(self.caller.protocol, queue, &settlements);
        let result = self.services.queues.settle(queue, settlements, deferred_until).await;
        span.finish(first_failure(&result));
        call.finish_all(result)
    }

    /// Ends the wait of deferred settlements. It changes nothing, and so needs no right.
    pub fn flush_settlements(&self, queue: &str) {
        self.services.queues.flush_settlements(queue);
    }

    /// Returns messages without leasing or changing them.
    #[boxed]
    pub async fn peek(&self, queue: &str, from: u64, max: u32) -> Result<PeekPage, Error> {
        let call = self.caller.start(Verb::Peek, queue)?;
        let result = self.services.queues.peek(queue, from, max).await;
        call.finish(result)
    }

    /// Generates an id for a consumer that has none.
    pub fn consumer_id(&self) -> String {
        self.services.queues.consumer_id()
    }

    /// Returns the interval at which a consumer that is not receiving must send heartbeats.
    pub fn heartbeat_interval(&self, queue: &str) -> Duration {
        self.services.queues.heartbeat_interval(queue)
    }

    /// Returns how long it takes to lease messages for a consumer.
    pub fn lease_time(&self, consumer: &Attachment) -> Duration {
        self.services.queues.lease_time(consumer)
    }

    /// Attaches a connected consumer, unless it is known to be attached.
    ///
    /// # Errors
    /// The queue does not exist, another consumer conflicts, or the leader times out.
    #[boxed]
    pub async fn attach(&self, consumer: &Arc<Attachment>) -> Result<(), Error> {
        self.caller.authorize_verb(Verb::Receive, &consumer.queue)?;
        self.services.queues.attach(consumer).await
    }

    /// Detaches a consumer, so that another one can take over immediately. Returns whether its
    /// unsettled messages were released too; otherwise the caller must release them.
    #[boxed]
    pub async fn detach(
        &self,
        consumer: &Arc<Attachment>,
        departure: Departure,
    ) -> Result<bool, Error> {
        // An AMQP consumer never comes back, so its queue may be auto-deleted. Consumers of other
        // protocols may reconnect with the same id.
        let permanent = self.caller.protocol == Protocol::Amqp;
        self.services.queues.detach(consumer, departure, permanent).await
    }

    /// Starts a redrive, which moves messages to another queue. Returns the redrive's number.
    #[boxed]
    pub async fn start_redrive(&self, mut redrive: Redrive) -> Result<u64, Error> {
        let call = self.authorize_redrive(&mut redrive).await?;
        let result = self.services.queues.start_redrive(redrive, self.redrive_user()).await;
        call.finish(result)
    }

    /// Starts a redrive, and returns a handle for following its progress.
    #[boxed]
    pub async fn redrive(&self, mut redrive: Redrive) -> Result<RedriveHandle, Error> {
        let call = self.authorize_redrive(&mut redrive).await?;
        let queue = redrive.queue.clone();
        let session = self.clone();
        let redact = move |task: &mut Task| session.redact_task(&queue, task);
        let user = self.redrive_user();
        call.finish(self.services.queues.redrive(redrive, user, Box::new(redact)).await)
    }

    /// Returns the running and the most recently finished redrives of a queue.
    #[boxed]
    pub async fn redrives(&self, queue: &str) -> Result<Vec<Task>, Error> {
        let call = self.caller.start(Verb::ListRedrives, queue)?;
        let mut result = self.services.queues.redrives(queue).await;
        result.iter_mut().flatten().for_each(|task| self.redact_task(queue, task));
        call.finish(result)
    }

    /// Returns the current state of a redrive.
    #[boxed]
    pub async fn describe_redrive(&self, queue: &str, number: u64) -> Result<Task, Error> {
        let call = self.caller.start(Verb::ListRedrives, queue)?;
        let mut result = self.services.queues.describe_redrive(queue, number).await;
        if let Ok(task) = &mut result {
            self.redact_task(queue, task);
        }
        call.finish(result)
    }

    fn redact_task(&self, queue: &str, task: &mut Task) {
        if let Some(target) = &mut task.target {
            self.caller.redact_queue(target, &mut task.failure);
        }
        let Some(failure) = &mut task.failure else { return };
        self.caller.redact_text(&self.services.node, failure);
        if !self.client().allowed(Right::Browse, Kind::Queue, queue) {
            violation::redact(failure);
        }
    }

    /// Cancels a redrive. Messages that were already moved are not moved back.
    #[boxed]
    pub async fn cancel_redrive(&self, queue: &str, number: u64) -> Result<Status, Error> {
        let detail = || format!("redrive={number}");
        let call = self.caller.start_with(Verb::CancelRedrive, queue, detail)?;
        let call = call.ensure(self.check_redrive_source(Verb::CancelRedrive, queue))?;
        let result = self.services.queues.cancel_redrive(queue, number).await;
        call.finish(result)
    }

    /// Sends a request to a queue, and waits for its reply.
    ///
    /// # Errors
    /// As [`Session::send`]; also too many pending requests on this node, or no reply in time.
    pub async fn request(&self, mut request: Request) -> Result<ReplyMessage, Error> {
        let span = spans::request(self.caller.protocol, &request);
        let permitted = self.caller.check(Verb::Request, &request.queue);
        let result = match permitted
            .and_then(|()| headers::sanitize_message(self.caller.protocol, &mut request.message))
        {
            Ok(()) => self.request_while_permitted(request).await,
            Err(error) => Err(error),
        };
        span.finish(result.as_ref().err());
        self.caller.finish(Verb::Request, result)
    }

    /// Delivers a reply to its `reply_to` address.
    ///
    /// # Errors
    /// The address is invalid, the requester no longer waits, or its node is unreachable.
    pub async fn reply(&self, mut reply: Reply) -> Result<(), Error> {
        let span = spans::reply(self.caller.protocol, &reply);
        let permitted = self.check_reply(&reply.reply_to);
        let result = match permitted
            .and_then(|()| headers::sanitize(self.caller.protocol, &mut reply.headers))
        {
            Ok(()) => self.services.queues.reply(reply).await,
            Err(error) => Err(error),
        };
        span.finish(result.as_ref().err());
        self.caller.finish(Verb::Reply, result)
    }

    async fn authorize_redrive(&self, redrive: &mut Redrive) -> Result<Call<'_>, Error> {
        let detail = || format!("target={:?} dry_run={}", redrive.target, redrive.dry_run);
        let call = self.caller.start_with(Verb::Redrive, &redrive.queue, detail)?;
        call.ensure(self.check_redrive(redrive).await)
    }

    /// Checks that the client may send a reply to `reply_to`. A queue requires write permission. A
    /// generated reply address requires none, because it is unguessable.
    fn check_reply(&self, reply_to: &str) -> Result<(), Error> {
        self.caller.admit()?;
        match reply_to.strip_prefix("queue:") {
            Some(queue) => self.caller.authorize_for(Verb::Reply, Right::Write, Kind::Queue, queue),
            None => Ok(()),
        }
    }
}
