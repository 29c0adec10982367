//! Receives a queue's messages for an AMQP consumer, and attaches the consumer again if the leader
//! has detached or forgotten it.

use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use kontiki_broker::queues::{
    Attachment, Departure, MESSAGES_MAX, Message, Receive, Recipient, WAIT_MS_MAX,
};
use kontiki_broker::{Error, Session};
use kontiki_gateway::consumer::{FINAL_RECEIVE_TIMEOUT, staggered_wait_ms};
use tokio::time::{sleep, timeout};

use super::{Demand, FeedSink};
use crate::channel::settler::RETRY_BACKOFF;
use crate::channel::unacked::DeliveryOrigin;
use crate::message::outbound::OutboundMessage;

const DETACH_ATTEMPTS_MAX: usize = 20;

type ReceiveFuture = BoxFuture<'static, Result<Vec<Message>, Error>>;

/// An AMQP consumer that is registered with the queue's leader.
pub(in crate::channel) struct QueueConsumer {
    pub(in crate::channel) attachment: Arc<Attachment>,
    /// The consumer tag, which the history of a tracked queue shows.
    tag: Arc<str>,
    /// The pending request for messages from the queue. It may already have leased messages.
    pending_receive: Option<ReceiveFuture>,
    /// Messages that [`Self::report_credit`] received. The AMQP channel must take them at once,
    /// because nothing renews their leases until it does.
    pub(in crate::channel) initial_messages: Vec<Message>,
}

pub(in crate::channel) fn to_outbound(
    origin: &DeliveryOrigin,
    message: Message,
) -> OutboundMessage {
    let earlier = message.acquired.saturating_sub(1);
    let has_count = origin.counts_deliveries && earlier > 0;
    // RabbitMQ 4.1 has only the first header. Earlier releases of Kontiki sent the second too.
    let names = ["x-delivery-count", "x-acquired-count"];
    let counters = names.map(|name| has_count.then_some((name, earlier.into())));
    OutboundMessage { counters, ..message.into() }
}

impl QueueConsumer {
    pub(in crate::channel) async fn new(
        session: &Session,
        queue: &str,
        tag: &str,
        priority: i32,
        exclusive: bool,
    ) -> Result<Self, Error> {
        let attachment = Attachment::new(queue, &session.consumer_id(), priority, exclusive);
        session.attach(&attachment).await?;
        Ok(Self {
            attachment,
            tag: tag.into(),
            pending_receive: None,
            initial_messages: Vec::new(),
        })
    }

    /// Tells the queue's leader how many messages the consumer can take, by making a short receive
    /// before `consume-ok`. This is done only for queues whose limits do not count messages that a
    /// waiting consumer can take.
    pub(in crate::channel) async fn report_credit(
        &mut self,
        session: &Session,
        queue: &str,
        credit: usize,
        lease_ms: u32,
    ) {
        if credit > 0 && session.queue_info(queue).is_ok_and(|it| it.settings.exempts_demand()) {
            let receive =
                Receive { is_standing: false, ..self.request(queue, credit, lease_ms, 1) };
            // Ignore an error: if it is permanent, the consumer's next receive gets it again and
            // reports it.
            self.initial_messages = session.receive(receive).await.unwrap_or_default();
        }
    }

    pub(super) async fn run(mut self, mut sink: FeedSink) {
        if let Some(error) = self.serve(&mut sink).await {
            sink.send(Err(error)).await;
        }
        // The channel detaches a stored consumer, which returns the pending receive's messages too.
        if !self.attachment.is_stored() {
            Box::pin(self.detach(&sink)).await;
        }
    }

    /// Runs the receive loop. Returns the error that ended it, or `None` if the consumer stopped.
    async fn serve(&mut self, sink: &mut FeedSink) -> Option<Error> {
        let mut has_demand = false;
        loop {
            let (host, queue) = (sink.conn.host(), sink.origin.native.clone());
            let session = host.session();
            if !has_demand {
                has_demand = tokio::select! {
                    biased;
                    requested = sink.next_demand() => requested.map(|_| true)?,
                    () = self.attachment.queue_deleted() => false,
                    () = sleep(session.heartbeat_interval(&queue)) => false,
                };
            }
            if has_demand {
                let demand = *sink.demand.borrow();
                let is_refill = demand.credit == 0;
                match self.receive(sink, demand).await? {
                    Ok(messages) if !messages.is_empty() => {
                        has_demand = false;
                        send_messages(sink, messages).await;
                        continue;
                    }
                    // After an error, the attach below returns what the refill may have leased.
                    _ if is_refill => {
                        has_demand = false;
                        sink.send(Ok(Vec::new())).await;
                    }
                    Ok(_) => continue,
                    // Closing the channel for a lost batch could delete an auto-delete queue.
                    Err(error) if error.is_retryable() || error.is_damaged_batch() => {
                        sink.unless_stopped(sleep(RETRY_BACKOFF)).await?
                    }
                    Err(error) => return Some(error),
                }
            }
            let attach = session.attach(&self.attachment);
            if let Err(error) = sink.unless_stopped(attach).await?
                && !error.is_retryable()
            {
                return Some(error);
            }
        }
    }

    fn request(&self, queue: &str, credit: usize, lease_ms: u32, wait_ms: u32) -> Receive {
        Receive {
            queue: queue.to_owned(),
            max: u32::try_from(credit.min(MESSAGES_MAX)).unwrap_or(u32::MAX),
            credit: Some(u32::try_from(credit).unwrap_or(u32::MAX)),
            lease_ms: Some(lease_ms.into()),
            wait_ms,
            is_standing: true,
            is_renewed: true,
            consumer: self.attachment.id.clone(),
            priority: self.attachment.priority,
            attachment: Some(Arc::clone(&self.attachment)),
            recipient: Recipient { name: Some(Arc::clone(&self.tag)), ..Recipient::default() },
            ..Receive::default()
        }
    }

    /// Waits for a batch, and passes on changes of the credit. `None`: the consumer was stopped.
    async fn receive(
        &mut self,
        sink: &mut FeedSink,
        Demand { mut credit, read_ahead, .. }: Demand,
    ) -> Option<Result<Vec<Message>, Error>> {
        sink.demand.has_changed().ok()?;
        if credit == 0 && read_ahead == 0 {
            return Some(Ok(Vec::new()));
        }
        let (host, wait_ms) =
            (sink.conn.host(), staggered_wait_ms(&self.attachment.id, WAIT_MS_MAX));
        let receive =
            self.request(&sink.origin.native, credit, sink.conn.options.lease_ms, wait_ms);
        let receive =
            async move { host.session().receive(Receive { read_ahead, ..receive }).await };
        let pending = self.pending_receive.insert(receive.boxed());
        loop {
            self.attachment.set_credit(u32::try_from(credit).unwrap_or(u32::MAX));
            tokio::select! {
                biased;
                received = &mut *pending => {
                    self.pending_receive = None;
                    return Some(received);
                }
                changed = sink.demand.changed() => changed.ok()?,
            }
            credit = sink.demand.borrow().credit;
        }
    }

    /// Unregisters the consumer from the queue, and waits for its pending receive request to end.
    /// Simply dropping that request could leave messages leased but never delivered.
    async fn detach(&mut self, sink: &FeedSink) {
        let host = sink.conn.host();
        for _ in 0..DETACH_ATTEMPTS_MAX {
            let detached = host.session().detach(&self.attachment, Departure::CANCELED).await;
            let Some(pending_receive) = &mut self.pending_receive else { return };
            match timeout(FINAL_RECEIVE_TIMEOUT, pending_receive).await {
                Ok(Ok(messages)) if !messages.is_empty() => {
                    self.pending_receive = None;
                    send_messages(sink, messages).await;
                }
                // The receive request is still pending. It may have reached the leader after the
                // consumer was unregistered, so unregister again.
                Err(_) if detached.is_ok() => {}
                Ok(_) | Err(_) => return,
            }
        }
    }
}

async fn send_messages(sink: &FeedSink, messages: Vec<Message>) {
    let messages = messages.into_iter().map(|message| to_outbound(&sink.origin, message)).collect();
    sink.send(Ok(messages)).await;
}
