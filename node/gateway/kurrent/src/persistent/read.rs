//! `Read`: delivers events to one consumer, and settles them.
//!
//! The consumer's buffer size is its credit. Every delivery ends with one settlement, by the client
//! or after the timeout, which returns the credit. A retried event is back in the queue before the
//! next one is received. [`Credit`] keeps it from overtaking earlier ones.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future;
use futures_util::stream::{BoxStream, StreamExt as _};
use kontiki_broker::Session;
use kontiki_broker::events::event::Event;
use kontiki_broker::queues::{Action, Attachment, FailureReason, Message, Settle};
use kontiki_gateway::consumer::{CREDIT_MAX, Consumer, ConsumerEvent};
use tokio::sync::mpsc;
use tokio::time::MissedTickBehavior;
use tonic::Status;
use uuid::Uuid;

use super::connections::{Caller, Registration};
use super::credit::Credit;
use super::deliveries::Deliveries;
use super::dispatch::{Dispatch, Turns};
use super::freshness::Freshness;
use super::key::Key;
use super::membership::Member;
use super::{offsets, subscription};
use crate::error::{missing, status};
use crate::event::recorded;
use crate::id::{self, UuidForm};
use crate::link::{self, Resolved};
use crate::responses::Backpressure;
use crate::wire::persistent::{
    Ack, Confirmation, Delivery, Nack, NackAction, ReadOptions, ReadRequest, ReadResponse,
    read_request, read_response,
};

/// The interval at which timed-out events are removed from the consumer's buffer.
const EXPIRY_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum length of the error text that a queue stores with a failed delivery.
const REASON_BYTES_MAX: usize = 1_024;
const RETRY: Action = Action::Release { delay_ms: None, failed: true };

type Requests = BoxStream<'static, Result<ReadRequest, Status>>;
type ResponseSender = mpsc::Sender<Result<ReadResponse, Status>>;

/// Serves one call until the client leaves, the subscription changes or the session ends.
pub(super) async fn serve(
    session: Session,
    store: String,
    turns: Arc<Turns>,
    caller: Caller,
    mut requests: Requests,
    responses: ResponseSender,
) {
    // The guard delays a shutdown until the unsettled events are released.
    let shutdown_guard = session.shutdown_guard();
    let joined = tokio::select! {
        biased;
        error = session.ended() => Err(status(error)),
        joined = Box::pin(join(&session, &store, &mut requests)) => joined,
    };
    let (member, rank, options) = match joined {
        Ok(joined) => joined,
        Err(error) => return report(&responses, Err(error)).await,
    };
    let mut reader = Reader::new(&member, &store, &turns, caller, rank, &options);
    let result = tokio::select! {
        biased;
        error = session.ended() => Err(status(error)),
        error = member.dropped() => Err(error),
        error = member.renew() => Err(error),
        result = Box::pin(reader.run(&mut requests, &responses)) => result,
    };
    let Reader { mut consumer, mut credit, registration, .. } = reader;
    drop(registration);
    consumer.settle(credit.release(true));
    let leave = Box::pin(async {
        // A disconnection uses up no retry.
        consumer.leave(false).await;
        drop(shutdown_guard);
    });
    future::join(report(&responses, result), leave).await;
}

async fn report(responses: &ResponseSender, result: Result<(), Status>) {
    if let Err(error) = result {
        // The client may have disconnected.
        let _ = responses.send(Err(error)).await;
    }
}

/// Reads the first request, and registers the consumer. Also returns the number of consumers.
async fn join(
    session: &Session,
    store: &str,
    requests: &mut Requests,
) -> Result<(Member, i32, ReadOptions), Status> {
    let first = requests.next().await.transpose()?.and_then(|request| request.content);
    let Some(read_request::Content::Options(options)) = first else {
        return Err(missing("options"));
    };
    let key = Key::new(options.stream.as_ref(), options.all.is_some(), options.group.clone())?;
    let (member, rank) = register(session, store, &key).await?;
    Ok((member, rank, options))
}

/// Registers a consumer. Also returns the number of consumers.
pub(super) async fn register(
    session: &Session,
    store: &str,
    key: &Key,
) -> Result<(Member, i32), Status> {
    // One check is enough, because any change of the client's permissions ends the session.
    session.open_event_subscription(store).map_err(status)?;
    let subscription = subscription::find(session, store, key).await?;
    let attachment = Attachment::new(&subscription.queue, &session.consumer_id(), 0, false);
    let mut member = Member { session: session.clone(), subscription, attachment };
    let rank = member.join().await?;
    Ok((member, rank))
}

/// The state of one call.
struct Reader<'a> {
    member: &'a Member,
    store: &'a str,
    form: UuidForm,
    consumer: Consumer<Dispatch>,
    credit: Credit,
    registration: Registration,
    deliveries: Deliveries,
    freshness: Freshness,
    /// The events of the last receive that are not sent yet, with their ids and retry counts.
    unsent: VecDeque<(Uuid, Event, u32)>,
}

impl<'a> Reader<'a> {
    fn new(
        member: &'a Member,
        store: &'a str,
        turns: &Turns,
        caller: Caller,
        rank: i32,
        options: &ReadOptions,
    ) -> Self {
        let queue = &member.subscription.queue;
        let strategy = member.subscription.definition.settings.strategy;
        let resolves_links = member.subscription.definition.settings.resolve_links;
        let dispatch = Dispatch::new(member.session.clone(), strategy, rank, turns, queue);
        let buffer_size = u32::try_from(options.buffer_size).unwrap_or(0).clamp(1, CREDIT_MAX);
        Self {
            member,
            store,
            form: UuidForm::requested(options.uuid_option),
            consumer: Consumer::new(dispatch, Arc::clone(&member.attachment), None),
            credit: Credit::new(buffer_size),
            registration: caller.register(member, buffer_size),
            deliveries: Deliveries::default(),
            freshness: Freshness { resolves_links, ..Freshness::default() },
            unsent: VecDeque::new(),
        }
    }

    async fn run(
        &mut self,
        requests: &mut Requests,
        responses: &ResponseSender,
    ) -> Result<(), Status> {
        let member = self.member;
        let store = member.session.event_visibility(self.store, &[]).await.map_err(status)?;
        self.freshness.head = store.head;
        let key = member.subscription.key();
        let subscription = format!("{}::{}", key.source_name(), key.group);
        let content = Some(read_response::Content::Confirmation(Confirmation { subscription }));
        if responses.send(Ok(ReadResponse { content })).await.is_err() {
            return Ok(());
        }
        let mut expiry = tokio::time::interval(EXPIRY_INTERVAL);
        expiry.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let backpressure = Backpressure::default();
        self.consumer.add_credit(self.credit.grant()).map_err(status)?;
        loop {
            self.release_retries().await;
            let more = self.credit.grant();
            if more > 0 && !self.consumer.has_credit() {
                self.freshness.full_ms = member.session.time_ms();
            }
            self.consumer.add_credit(more).map_err(status)?;
            self.registration.set_in_flight(self.deliveries.len());
            let (is_drained, may_settle) = (self.unsent.is_empty(), self.consumer.may_settle());
            let unsent = self.unsent.iter();
            let unsent = unsent.map(|(id, event, _)| (*id, &*event.content.stream, event.position));
            let next = self.deliveries.next_to_send(unsent);
            // Requests come first, so that the last acknowledgements of a closed call take effect.
            tokio::select! {
                biased;
                request = requests.next(), if may_settle => match request.transpose()? {
                    Some(request) => self.on_request(request)?,
                    None => return Ok(()),
                },
                () = responses.closed() => return Ok(()),
                _ = expiry.tick(), if !self.deliveries.is_empty() || self.credit.is_holding() => {
                    let expired = self.deliveries.take_expired(member.session.time_ms());
                    self.settle(expired, RETRY, None);
                }
                event = self.consumer.next(is_drained) => {
                    let event = event.map_err(|error| member.status(error))?;
                    self.on_event(event).await?;
                }
                permit = backpressure.reserve(responses), if next.is_some() => {
                    if let Some(permit) = permit
                        && let Some(index) = next
                        && let Some((id, event, retries)) = self.unsent.remove(index)
                        && self.deliveries.mark_sent(id, event.position)
                    {
                        let resolved = resolve(member, self.store, event).await?;
                        self.registration.count_delivery();
                        backpressure.send(permit, response(resolved, retries, self.form));
                    }
                }
            }
        }
    }

    /// Releases the held retries that are due, or all if the queue has no event to precede them.
    async fn release_retries(&mut self) {
        self.consumer.settle(self.credit.release(false));
        if !self.credit.is_holding() || self.credit.backlog > 0 {
            return;
        }
        let Member { session, subscription, .. } = self.member;
        let described = session.describe_queue(&subscription.queue).await;
        self.credit.backlog = described.map_or(0, |queue| queue.counts.available);
        if self.credit.backlog == 0 {
            self.consumer.settle(self.credit.release(true));
        }
    }

    async fn on_event(&mut self, event: ConsumerEvent) -> Result<(), Status> {
        match event {
            ConsumerEvent::Received(messages) => self.on_received(messages).await,
            // If a settlement has failed, its event returns when the lease expires.
            ConsumerEvent::Settled(outcomes) => {
                self.credit.on_completed(outcomes.len());
                Ok(())
            }
        }
    }

    async fn on_received(&mut self, messages: Vec<Message>) -> Result<(), Status> {
        self.credit.on_received(messages.len());
        let (member, store) = (self.member, self.store);
        let revision_min = member.subscription.definition.revision_min;
        let projection = member.subscription.key().projection();
        let is_selected = |event: &Event| {
            event.revision >= revision_min
                && projection.is_none_or(|it| it.includes(&event.content))
        };
        let (mut received, mut discarded, mut replaced) = (Vec::new(), Vec::new(), Vec::new());
        let mut foreign = Vec::new();
        for message in messages {
            match offsets::event(store, &message) {
                Some(event) if is_selected(&event) => received.push((event, message)),
                Some(_) => discarded.push(message.receipt),
                None => foreign.push(message.receipt),
            }
        }
        // A message that was sent directly to the queue has no other copy.
        self.settle(foreign, Action::Reject, None);
        let delivers = self.freshness.check(&member.session, store, &received).await;
        for ((event, message), delivers) in received.into_iter().zip(delivers.map_err(status)?) {
            let Message { receipt, lease_until_ms, failed, .. } = message;
            if !delivers {
                discarded.push(receipt);
                continue;
            }
            // Clients settle a link by its own id.
            let id = match projection {
                Some(projection) => projection.link_id(&event),
                None => id::of_event(&event.content.stream, &event.content.id),
            };
            replaced.extend(self.deliveries.insert(id, event.position, receipt, lease_until_ms));
            self.unsent.push_back((id, event, failed));
        }
        self.settle(discarded, Action::Acknowledge, None);
        // These leases have ended, so the settlement only returns their credit.
        self.settle(replaced, RETRY, None);
        Ok(())
    }

    fn on_request(&mut self, request: ReadRequest) -> Result<(), Status> {
        let (ids, (action, cause)) = match request.content {
            Some(read_request::Content::Ack(Ack { ids })) => (ids, (Action::Delete, None)),
            Some(read_request::Content::Nack(nack)) => {
                let stopped = || self.member.subscription.key().dropped();
                let settlement = settlement(&nack).ok_or_else(stopped)?;
                (nack.ids, settlement)
            }
            Some(read_request::Content::Options(_)) | None => return Err(missing("ack or nack")),
        };
        let (member, mut receipts) = (self.member, Vec::new());
        let settings = &member.subscription.definition.settings;
        for id in &ids {
            let id = id::decode(Some(id))?;
            if settings.extra_statistics
                && let Some(sent_at) = self.deliveries.sent_at(id)
            {
                self.registration.record_timing(sent_at.elapsed());
            }
            // An unknown id is not an error: its event may have timed out.
            receipts.extend(self.deliveries.take(id));
        }
        // A pinned stream gets no new event while one awaits its retry, so a hold would only delay.
        if matches!(action, Action::Release { .. }) && !settings.is_pinned() {
            let settle = |receipt| Settle { receipt, action, cause: cause.clone() };
            self.credit.hold(receipts.into_iter().map(settle).collect());
        } else {
            self.settle(receipts, action, cause.as_ref());
        }
        Ok(())
    }

    fn settle(
        &mut self,
        receipts: Vec<String>,
        action: Action,
        cause: Option<&Arc<FailureReason>>,
    ) {
        self.credit.on_started(receipts.len(), action == RETRY);
        let settle = |receipt| Settle { receipt, action, cause: cause.cloned() };
        self.consumer.settle(receipts.into_iter().map(settle).collect());
    }
}

/// Returns an event as the consumers of a subscription receive it.
async fn resolve(member: &Member, store: &str, event: Event) -> Result<Resolved, Status> {
    let Member { session, subscription, .. } = member;
    let resolves = subscription.definition.settings.resolve_links;
    let resolved = match subscription.key().projection() {
        Some(projection) => projection.resolve(session, store, event, resolves).await,
        None => link::resolve(session, store, event, resolves).await,
    };
    resolved.map_err(status)
}

/// Converts a negative acknowledgement. Returns `None` if it stops the consumer.
fn settlement(nack: &Nack) -> Option<(Action, Option<Arc<FailureReason>>)> {
    let error = nack.reason[..nack.reason.floor_char_boundary(REASON_BYTES_MAX)].to_owned();
    let cause =
        (!error.is_empty()).then(|| Arc::new(FailureReason { class: String::new(), error }));
    match nack.action() {
        NackAction::Unspecified | NackAction::Retry => Some((RETRY, cause)),
        NackAction::Park => Some((Action::Reject, cause)),
        NackAction::Skip => Some((Action::Delete, None)),
        NackAction::Stop => None,
    }
}

fn response(Resolved { event, link }: Resolved, retries: u32, form: UuidForm) -> ReadResponse {
    let delivery = Delivery {
        position: link.as_ref().or(event.as_ref()).map(|delivered| delivered.position),
        retries: Some(i32::try_from(retries).unwrap_or(i32::MAX)),
        event: event.map(|event| recorded(event, form)),
        link: link.map(|link| recorded(link, form)),
    };
    ReadResponse { content: Some(read_response::Content::Delivery(delivery)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_failures_carry_a_reason_and_it_is_shortened() {
        let convert = |action: NackAction| {
            let nack = Nack { ids: Vec::new(), action: action.into(), reason: "€".repeat(500) };
            settlement(&nack).map(|(action, cause)| (action, cause.map(|it| it.error.len())))
        };
        assert_eq!(convert(NackAction::Unspecified), Some((RETRY, Some(1_023))));
        assert_eq!(convert(NackAction::Retry), Some((RETRY, Some(1_023))));
        assert_eq!(convert(NackAction::Park), Some((Action::Reject, Some(1_023))));
        assert_eq!(convert(NackAction::Skip), Some((Action::Delete, None)));
        assert_eq!(convert(NackAction::Stop), None);
    }

    #[test]
    fn a_resolved_link_is_delivered_at_the_position_of_the_link() {
        let at = |position| Some(Event { position, ..Event::default() });
        let response = response(Resolved { event: at(3), link: at(8) }, 0, UuidForm::Text);
        let Some(read_response::Content::Delivery(delivery)) = response.content else {
            panic!("not a delivery");
        };
        assert_eq!((delivery.position, delivery.retries), (Some(8), Some(0)));
        assert_eq!(delivery.event.map(|event| event.commit_position), Some(3));
    }
}
