//! An AMQP channel: a task that executes commands in order and encodes the results as frames.
//!
//! Publishes and acknowledgements are pipelined. Any other method waits until the earlier ones are
//! stored, so a client reads its own writes.
//!
//! | module | contents |
//! |---|---|
//! | `methods` | method dispatch |
//! | `declare`, `consume`, `transaction` | method handlers |
//! | `publishing`, `publish_batch` | published messages: batches, retries, confirms and returns |
//! | `consumers`, `feed` | prefetch accounting and fetch tasks |
//! | `unacked`, `settler` | delivery tags and their leases |

mod consume;
mod consumers;
mod declare;
mod feed;
mod methods;
mod publishing;
mod round;
mod settling;
mod transaction;
mod unacked;

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use amq_protocol::protocol::AMQPClass;
use amq_protocol::protocol::channel::AMQPMethod as Method;
use kontiki_broker::memory::Share;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};

use self::consumers::Consumers;
use self::publishing::Publishing;
use self::transaction::Transaction;
use self::unacked::Unacked;
use crate::command::{Command, Request};
use crate::link::{EndedBy, Link};
use crate::registry::ChannelInfo;
use crate::topology::Refusal;
use crate::wire::encode::{method, short};
use crate::wire::method::{Fault, PUBLISH, id_of};

/// Interval of lease renewal and timeout checks while a channel holds messages.
const TICK: Duration = Duration::from_secs(1);
/// How long a queue deletion waits for other channels to store their rejects and nacks.
const FLUSH_WAIT: Duration = Duration::from_secs(10);

/// State of one open channel.
pub(crate) struct Channel {
    link: Arc<Link>,
    number: u16,
    commands: mpsc::Receiver<Vec<Command>>,
    waiting: VecDeque<Command>,
    publishing: Publishing,
    consumers: Consumers,
    unacked: Unacked,
    transaction: Option<Transaction>,
    /// The last declared queue, used when a method has an empty queue name.
    last_queue: Option<String>,
    next_tick: Instant,
    /// Whether the channel is closing because of a consumer timeout or a revoked permission. Its
    /// deliveries then do not count as failed.
    is_evicted: bool,
    _memory: Share,
}

impl Channel {
    /// Creates the channel and sends `channel.open-ok`.
    pub(crate) fn open(
        link: &Arc<Link>,
        number: u16,
        commands: mpsc::Receiver<Vec<Command>>,
        memory: Share,
    ) -> Box<Self> {
        link.registered.info().channels.insert(number, ChannelInfo::default());
        link.output.method(number, &method!(Channel, channel::OpenOk {}));
        Box::new(Self {
            link: Arc::clone(link),
            number,
            commands,
            waiting: VecDeque::new(),
            publishing: Publishing::new(link, number),
            consumers: Consumers::new(link, number),
            unacked: Unacked::new(link),
            transaction: None,
            last_queue: None,
            next_tick: Instant::now(),
            is_evicted: false,
            _memory: memory,
        })
    }

    /// Runs until the channel or its connection is closed.
    pub(crate) async fn run(mut self: Box<Self>) {
        let served = self.serve().await;
        let finished = Box::pin(self.wind_down()).await;
        self.link.registered.info().channels.remove(&self.number);
        match (served, finished) {
            (Err(fault), _) | (_, Err(fault)) if fault.refusal.is_hard() => {
                self.link.registered.close(fault);
            }
            (Err(fault), _) => self.fail(fault).await,
            (Ok(true), _) => self.send(&method!(Channel, channel::CloseOk {})),
            (Ok(false), _) => {}
        }
    }

    fn send(&self, method: &AMQPClass) {
        self.link.output.method(self.number, method);
    }

    /// Runs the event loop. Returns true if the client closed the channel, false if the connection
    /// ended.
    async fn serve(&mut self) -> Result<bool, Fault> {
        let mut rights = self.link.watch_host();
        loop {
            if self.execute().await?.is_break() {
                return Ok(true);
            }
            let congested = self.advance();
            let output = &self.link.output;
            // Read the deadline before checking the next command, so that a deadline that passes in
            // between still wakes this task.
            let requeue = self.unacked.settling.requeue_deadline();
            let may_go_on = self.waiting.front().is_some_and(|next| self.is_due(next));
            let holds = self.unacked.len() > 0 || self.consumers.has_undelivered();
            tokio::select! {
                biased;
                _ = rights.changed() => {
                    self.consumers.check_rights().inspect_err(|_| self.is_evicted = true)?;
                }
                () = sleep_until(self.next_tick), if holds => self.tick()?,
                stored = self.publishing.stored() => stored.map_err(Fault::of(PUBLISH))?,
                () = self.unacked.settling.progress() => {}
                event = self.consumers.event() => self.consumers.take(event, &mut self.unacked)?,
                batch = self.commands.recv(), if self.waiting.is_empty() => match batch {
                    Some(batch) => self.waiting = batch.into(),
                    None => return Ok(false),
                },
                () = sleep_until(requeue.unwrap_or(self.next_tick)), if requeue.is_some() => {}
                () = output.answers.room(), if may_go_on => {}
                () = output.deliveries.room(), if congested => {}
            }
        }
    }

    fn is_idle(&self) -> bool {
        self.publishing.len() == 0 && self.unacked.settling.is_idle()
    }

    fn is_due(&self, command: &Command) -> bool {
        let waits = match &command.request {
            Request::Method(method) => methods::waits(method),
            Request::Flush { .. } | Request::AwaitFlushes(_) => true,
            Request::Publish(_) | Request::Refused(_) => false,
        };
        // A publish waits for pending requeues, so that they count toward queue limits first.
        let overtakes = matches!(command.request, Request::Publish(_))
            && self.unacked.settling.requeue_deadline().is_some();
        !self.is_committing() && !overtakes && (!waits || self.is_idle())
    }

    /// Executes queued commands until one has to wait. Returns `Break` at `channel.close`.
    async fn execute(&mut self) -> Result<ControlFlow<()>, Fault> {
        loop {
            self.continue_commit()?;
            if self.waiting.is_empty() {
                self.waiting = self.commands.try_recv().unwrap_or_default().into();
            }
            let is_due = self.waiting.front().is_some_and(|next| self.is_due(next));
            let is_due = is_due && !self.link.output.answers.is_full();
            let Some(Command { request, cost }) = self.waiting.pop_front_if(|_| is_due) else {
                return Ok(ControlFlow::Continue(()));
            };
            match request {
                Request::Publish(content) => {
                    self.publish(content, cost).map_err(Fault::of(PUBLISH))?;
                }
                Request::Refused(fault) => return Err(fault),
                Request::Flush { .. } => {}
                Request::AwaitFlushes(flushes) => {
                    // A stuck channel must not block the others indefinitely.
                    let _ = timeout(FLUSH_WAIT, flushes.closed()).await;
                }
                Request::Method(AMQPClass::Channel(Method::Close(_))) => {
                    return Ok(ControlFlow::Break(()));
                }
                Request::Method(method) => {
                    let fault = Fault::of(id_of(&method));
                    if let Some(verdict) = methods::verdict(&method) {
                        self.acknowledge(verdict).map_err(fault)?;
                        continue;
                    }
                    Box::pin(self.call(method)).await.map_err(fault)?;
                    // The method may have been slow: return so that lease renewal and deliveries
                    // can run.
                    self.continue_commit()?;
                    return Ok(ControlFlow::Continue(()));
                }
            }
        }
    }

    /// Starts pending publishes, deliveries, settlements and fetches. Returns true if the output
    /// buffer is full.
    fn advance(&mut self) -> bool {
        self.publishing.start();
        let congested = self.consumers.deliver(&mut self.unacked);
        self.unacked.settling.start();
        // Stop fetching while a method waits for settlements: a stream of `no-ack` deliveries could
        // starve it.
        let has_waiter = !self.waiting.is_empty() || self.is_committing();
        let drains = has_waiter && self.publishing.len() == 0 && !self.is_idle();
        // To preserve order, a requeue must complete before the next message is fetched.
        if !congested && !drains && self.unacked.settling.permits_receiving() {
            self.consumers.ask();
        }
        let counts = (self.unacked.len(), self.publishing.len());
        self.link.show(self.number, |info| (info.unacknowledged, info.unconfirmed) = counts);
        congested
    }

    fn tick(&mut self) -> Result<(), Refusal> {
        self.next_tick = Instant::now() + TICK;
        self.consumers.return_stalled(&mut self.unacked);
        self.unacked.renew().map_err(|timeout| {
            self.is_evicted = true;
            let (number, ms) = (self.number, timeout.as_millis());
            let text = format!(
                "delivery acknowledgement on channel {number} timed out. Timeout value used: {ms} \
                 ms. See amqp.consumer_timeout_ms and x-consumer-timeout"
            );
            Refusal::new(Refusal::PRECONDITION_FAILED, text)
        })
    }

    /// Requeues unacknowledged deliveries and stores pending publishes.
    async fn wind_down(&mut self) -> Result<(), Fault> {
        self.transaction = None;
        let failed = !self.is_evicted && self.link.ended.get() != Some(&EndedBy::Node);
        let Self { consumers, unacked, publishing, .. } = self;
        let give_back = async {
            // Settle first, so that rejected messages are dead-lettered before an auto-delete queue
            // is deleted.
            unacked.settling.finish().await;
            consumers.cancel_all(unacked).await;
            unacked.requeue_all(failed);
            unacked.settling.finish().await;
        };
        tokio::join!(give_back, publishing.finish()).1.map_err(Fault::of(PUBLISH))
    }

    /// Sends `channel.close`, then discards commands until the client confirms the close.
    async fn fail(&mut self, fault: Fault) {
        let Fault { refusal, method: (class_id, method_id) } = fault;
        tracing::debug!(channel = self.number, why = refusal.text, "closing channel");
        let (reply_code, reply_text) = (refusal.code, short(&refusal.text));
        self.send(&method!(
            Channel,
            channel::Close { reply_code, reply_text, class_id, method_id }
        ));
        let closes = |command: Command| {
            matches!(command.request, Request::Method(AMQPClass::Channel(Method::Close(_))))
        };
        let mut batch = Vec::from(std::mem::take(&mut self.waiting));
        while !batch.into_iter().any(closes) {
            let Some(next) = self.commands.recv().await else { return };
            batch = next;
        }
        self.send(&method!(Channel, channel::CloseOk {}));
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        // After a panic, close the connection; otherwise the client would wait forever.
        if std::thread::panicking() {
            self.link
                .registered
                .close(Fault::new(Refusal::INTERNAL_ERROR, "channel task panicked"));
        }
    }
}

fn failed(text: impl std::fmt::Display) -> Refusal {
    Refusal::new(Refusal::PRECONDITION_FAILED, text)
}
