//! The feed of a queue consumer: receives messages, and reattaches after leader changes.

use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use kontiki_broker::queues::{MESSAGES_MAX, Message, Receive, WAIT_MS_MAX};
use kontiki_broker::{Code, Error, Kind, Session};
use kontiki_gateway::consumer::staggered_wait_ms;
use tokio::time::{sleep, timeout};

use super::Outlet;
use crate::channel::settling::PAUSE;
use crate::channel::unacked::Origin;
use crate::message::outbound::Stored;

/// How long to wait for a pending receive to finish after each detach attempt.
const LAST_ANSWER: Duration = Duration::from_millis(100);
const DETACHES_MAX: usize = 20;

type Receiving = BoxFuture<'static, Result<Vec<Message>, Error>>;

/// A consumer that is attached to the queue's leader.
pub(in crate::channel) struct Attached {
    /// Detects that the queue was deleted and recreated under the same name.
    queue_id: u64,
    consumer: String,
    priority: i32,
    exclusive: bool,
    /// The pending receive. It outlives the consumer, because it may still return leased messages.
    receiving: Option<Receiving>,
    /// Messages leased by [`Self::announce`]. The channel must take them immediately, because their
    /// leases are not renewed here.
    pub(in crate::channel) first: Vec<Message>,
}

pub(in crate::channel) fn stored(origin: &Origin, message: Message) -> Stored {
    let earlier = message.acquired.saturating_sub(1);
    let is_told = origin.counts_deliveries && earlier > 0;
    let counts = [("x-delivery-count", message.failed), ("x-acquired-count", earlier)];
    let counters = counts.map(|(name, count)| is_told.then_some((name, count.into())));
    Stored { counters, ..message.into() }
}

impl Attached {
    pub(in crate::channel) async fn new(
        session: &Session,
        queue: &str,
        priority: i32,
        exclusive: bool,
    ) -> Result<Self, Error> {
        let (queue_id, consumer) = (session.queue_info(queue)?.id, session.consumer_id());
        session.attach(queue, &consumer, exclusive).await?;
        Ok(Self { queue_id, consumer, priority, exclusive, receiving: None, first: Vec::new() })
    }

    /// Reports the consumer's credit with a short first receive, if the queue's limits depend on
    /// demand. The credit then applies to messages published right after `consume-ok`.
    pub(in crate::channel) async fn announce(
        &mut self,
        session: &Session,
        queue: &str,
        credit: usize,
        lease_ms: u32,
    ) {
        if credit > 0 && session.queue_info(queue).is_ok_and(|it| it.settings.exempts_demand()) {
            let receive = self.request(queue, credit.min(MESSAGES_MAX), lease_ms, 1);
            // Errors are ignored here: the feed's next receive reports a permanent one.
            self.first = session.receive(receive).await.unwrap_or_default();
        }
    }

    pub(super) async fn run(mut self, mut outlet: Outlet) {
        if let Some(error) = self.serve(&mut outlet).await {
            outlet.send(Err(error)).await;
        }
        Box::pin(self.leave(&outlet)).await;
    }

    /// Runs the receive loop. Returns the error that ended it, or `None` if the consumer stopped.
    async fn serve(&mut self, outlet: &mut Outlet) -> Option<Error> {
        let mut wanted = None;
        loop {
            let (host, queue) = (outlet.link.host(), outlet.origin.native.clone());
            let session = host.session();
            if wanted.is_none()
                && let Ok(asked) = timeout(session.attend_every(&queue), outlet.asked()).await
            {
                wanted = Some(asked?);
            }
            if session.queue_info(&queue).is_ok_and(|info| info.id != self.queue_id) {
                return Some(Error::new(Kind::NotFound, Code::UNKNOWN_QUEUE, "queue was deleted"));
            }
            if let Some(max) = wanted {
                let receiving = self.receive(outlet, max);
                let received = outlet.unless_ended(self.receiving.insert(receiving)).await?;
                self.receiving = None;
                match received {
                    Ok(messages) if !messages.is_empty() => {
                        wanted = None;
                        hand_over(outlet, messages).await;
                        continue;
                    }
                    Ok(_) => continue,
                    Err(error) if error.is_retryable() => outlet.unless_ended(sleep(PAUSE)).await?,
                    Err(error) => return Some(error),
                }
            }
            // Reattach: the leader expires idle consumers, and a new leader starts with none.
            let attach = Box::pin(session.attach(&queue, &self.consumer, self.exclusive));
            if let Err(error) = outlet.unless_ended(attach).await?
                && !error.is_retryable()
            {
                return Some(error);
            }
        }
    }

    fn request(&self, queue: &str, max: usize, lease_ms: u32, wait_ms: u32) -> Receive {
        Receive {
            queue: queue.to_owned(),
            max: u32::try_from(max).unwrap_or(u32::MAX),
            lease_ms: Some(lease_ms.into()),
            wait_ms,
            consumer: self.consumer.clone(),
            priority: self.priority,
            sole: self.exclusive,
            ..Receive::default()
        }
    }

    fn receive(&self, outlet: &Outlet, max: usize) -> Receiving {
        let (host, demand) = (outlet.link.host(), outlet.demand.clone());
        let wait_ms = staggered_wait_ms(&self.consumer, WAIT_MS_MAX);
        let receive =
            self.request(&outlet.origin.native, max, outlet.link.options.lease_ms, wait_ms);
        async move {
            // Do not start a receive after the consumer has detached.
            match demand.has_changed() {
                Ok(_) => host.session().receive(receive).await,
                Err(_) => Ok(Vec::new()),
            }
        }
        .boxed()
    }

    /// Detaches from the queue, which completes the pending receive. Dropping the receive instead
    /// could leave messages leased but undelivered.
    async fn leave(&mut self, outlet: &Outlet) {
        let host = outlet.link.host();
        for _ in 0..DETACHES_MAX {
            let left = host.session().detach(&outlet.origin.native, &self.consumer).await;
            let Some(receiving) = &mut self.receiving else { return };
            match timeout(LAST_ANSWER, receiving).await {
                Ok(Ok(messages)) if !messages.is_empty() => {
                    self.receiving = None;
                    hand_over(outlet, messages).await;
                }
                // Detach again: the receive may have reached the leader after the detach.
                Err(_) if left.is_ok() => {}
                Ok(_) | Err(_) => return,
            }
        }
    }
}

async fn hand_over(outlet: &Outlet, messages: Vec<Message>) {
    let messages = messages.into_iter().map(|message| stored(&outlet.origin, message)).collect();
    outlet.send(Ok(messages)).await;
}
