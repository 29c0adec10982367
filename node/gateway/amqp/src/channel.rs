//! An AMQP channel: a task that executes commands in order and encodes the results as frames.
//!
//! Publishes and acknowledgements are pipelined. Any other method waits until the earlier ones are
//! stored, so a client reads its own writes.
//!
//! The channel shares a [`TaskGroup`] with the feeds of its consumers, so that they wake each other
//! without the scheduler. If a command waits for a disk read, only those feeds wait with it.
//!
//! | module | contents |
//! |---|---|
//! | `methods` | method dispatch |
//! | `declare`, `consume`, `transaction` | method handlers |
//! | `publishing`, `publish_batch` | published messages: batches, retries, confirms and returns |
//! | `unit` | commits a transaction as a unit of work |
//! | `consumers`, `feed` | prefetch accounting and fetch tasks |
//! | `read_ahead` | leases a fast consumer's next messages in advance |
//! | `unacked`, `settler` | delivery tags and their leases |

mod consume;
mod consumers;
mod declare;
mod feed;
mod methods;
mod publish_batch;
mod publishing;
mod read_ahead;
mod settler;
mod transaction;
mod unacked;
mod unit;

use std::collections::VecDeque;
use std::future::poll_fn;
use std::ops::ControlFlow;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use amq_protocol::protocol::AMQPClass;
use amq_protocol::protocol::channel::AMQPMethod as Method;
use kontiki_broker::TaskGroup;
use kontiki_broker::memory::Share;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until, timeout};

use self::consumers::Consumers;
use self::publishing::PublishPipeline;
use self::transaction::{Transaction, unit_attempted};
use self::unacked::Unacked;
use crate::catalog_retry::CatalogRetry;
use crate::command::{ChannelRequest, Command};
use crate::context::{ConnectionContext, EndedBy};
use crate::registry::ChannelInfo;
use crate::topology::AmqpError;
use crate::wire::encode::{method, short};
use crate::wire::method::{Fault, PUBLISH, id_of};

/// Interval of lease renewal and timeout checks while a channel holds messages.
const TICK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a queue deletion waits for other channels to store their rejects and nacks.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(10);

/// State of one open channel.
pub(crate) struct Channel {
    conn: Arc<ConnectionContext>,
    number: u16,
    commands: mpsc::Receiver<Vec<Command>>,
    pending: VecDeque<Command>,
    publishing: PublishPipeline,
    consumers: Consumers,
    unacked: Unacked,
    transaction: Option<Transaction>,
    /// The last declared queue, used when a method has an empty queue name.
    last_queue: Option<String>,
    next_tick: Instant,
    /// Whether the channel is closing because of a revoked permission or an unavailable cluster. If
    /// so, requeuing its messages does not count as a failed delivery.
    is_evicted: bool,
    _memory: Share,
}

impl Channel {
    /// Sends `channel.open-ok` and starts the channel. Returns the receiver of the result of
    /// [`run`](Self::run). Dropping it aborts the channel.
    pub(crate) fn open(
        conn: &Arc<ConnectionContext>,
        number: u16,
        commands: mpsc::Receiver<Vec<Command>>,
        memory: Share,
    ) -> oneshot::Receiver<Option<u16>> {
        conn.registration.info().channels.insert(number, ChannelInfo::default());
        conn.output.method(number, &method!(Channel, channel::OpenOk {}));
        let (group, output) = (TaskGroup::default(), Arc::clone(&conn.output));
        let channel = Box::new(Self {
            conn: Arc::clone(conn),
            number,
            commands,
            pending: VecDeque::new(),
            publishing: PublishPipeline::new(conn, number),
            consumers: Consumers::new(conn, number, group.clone()),
            unacked: Unacked::new(conn),
            transaction: None,
            last_queue: None,
            next_tick: Instant::now(),
            is_evicted: false,
            _memory: memory,
        });
        let (mut result, receiver) = oneshot::channel();
        group.spawn(async move {
            let mut run = pin!(channel.run());
            // All frames that the channel produces before it waits share one write.
            let flushing = poll_fn(|context| {
                let polled = run.as_mut().poll(context);
                output.flush();
                polled
            });
            let unconfirmed = tokio::select! {
                biased;
                unconfirmed = flushing => unconfirmed,
                () = result.closed() => return,
            };
            // The connection may have stopped waiting.
            let _ = result.send(unconfirmed);
        });
        receiver
    }

    /// Runs until the channel or its connection is closed. Returns the channel's number if the
    /// client may still publish on it, with neither confirms nor transactions.
    async fn run(mut self: Box<Self>) -> Option<u16> {
        let served = self.serve().await;
        let is_unconfirmed = self.publishing.confirmed.is_none() && self.transaction.is_none();
        let is_forced = |fault: &Fault| fault.error.code == AmqpError::CONNECTION_FORCED;
        self.is_evicted |= served.as_ref().is_err_and(is_forced);
        let finished = Box::pin(self.drain()).await;
        self.conn.registration.info().channels.remove(&self.number);
        match (served, finished) {
            (Err(fault), _) | (_, Err(fault)) if fault.error.is_connection_error() => {
                if is_forced(&fault) {
                    self.conn.ended_by.get_or_init(|| EndedBy::Node);
                }
                self.conn.registration.close(fault);
            }
            (Err(fault), _) => self.fail(fault).await,
            (Ok(true), _) => self.send(&method!(Channel, channel::CloseOk {})),
            (Ok(false), _) => return is_unconfirmed.then_some(self.number),
        }
        None
    }

    fn send(&self, method: &AMQPClass) {
        self.conn.output.method(self.number, method);
    }

    /// Runs the event loop. Returns true if the client closed the channel, false if the connection
    /// ended.
    async fn serve(&mut self) -> Result<bool, Fault> {
        let mut permissions = self.conn.watch_host();
        loop {
            if self.execute().await?.is_break() {
                return Ok(true);
            }
            let congested = self.advance();
            let output = &self.conn.output;
            // The next command may be waiting for a requeue. Read that wait's deadline first, so
            // that this task still wakes up if it passes before the check below.
            let requeue = self.unacked.settler.requeue_deadline();
            let can_execute_next = self.pending.front().is_some_and(|next| self.is_runnable(next));
            let deadlines =
                [requeue, self.unacked.settler.deadline(), self.consumers.read_ahead_deadline()];
            let wake_at = deadlines.into_iter().flatten().min();
            let has_messages = self.unacked.len() > 0 || self.consumers.has_undelivered();
            tokio::select! {
                biased;
                _ = permissions.changed() => {
                    Box::pin(self.conn.host().session().await_catalog_lease()).await;
                    self.consumers.check_permissions().inspect_err(|_| self.is_evicted = true)?;
                }
                () = sleep_until(self.next_tick), if has_messages => self.tick()?,
                stored = self.publishing.complete_batch() => stored.map_err(Fault::of(PUBLISH))?,
                attempt = unit_attempted(&mut self.transaction) => self.finish_unit(attempt)?,
                () = self.unacked.settler.complete_next() => {}
                event = self.consumers.next_event() => {
                    self.consumers.handle_event(event, &mut self.unacked)?;
                }
                batch = self.commands.recv(), if self.pending.is_empty() => match batch {
                    Some(batch) => self.pending = batch.into(),
                    None => return Ok(false),
                },
                () = sleep_until(wake_at.unwrap_or(self.next_tick)), if wake_at.is_some() => {}
                () = output.responses.wait_for_capacity(), if can_execute_next => {}
                () = output.deliveries.wait_for_capacity(), if congested => {}
            }
        }
    }

    fn is_idle(&self) -> bool {
        self.publishing.len() == 0
            && self.unacked.settler.is_idle()
            && !self.consumers.has_read_ahead()
    }

    fn is_runnable(&self, command: &Command) -> bool {
        let is_barrier = match &command.request {
            ChannelRequest::Method(method) => methods::is_barrier(method),
            ChannelRequest::Flush { .. } | ChannelRequest::AwaitFlushes(_) => true,
            ChannelRequest::Publish(_) | ChannelRequest::Discarded(_) => false,
        };
        // A publish waits for pending requeues, so that a queue's length limit counts the requeued
        // messages first.
        let awaits_requeue = matches!(command.request, ChannelRequest::Publish(_))
            && self.unacked.settler.requeue_deadline().is_some();
        !self.is_committing() && !awaits_requeue && (!is_barrier || self.is_idle())
    }

    /// Executes queued commands until one has to wait. Returns `Break` at `channel.close`.
    async fn execute(&mut self) -> Result<ControlFlow<()>, Fault> {
        loop {
            self.continue_commit()?;
            if self.pending.is_empty() {
                self.pending = self.commands.try_recv().unwrap_or_default().into();
            }
            let is_runnable = self.pending.front().is_some_and(|next| self.is_runnable(next));
            let is_runnable = is_runnable && !self.conn.output.responses.is_full();
            let Some(Command { request, cost }) = self.pending.pop_front_if(|_| is_runnable) else {
                return Ok(ControlFlow::Continue(()));
            };
            match request {
                ChannelRequest::Publish(content) => {
                    let mut retry = CatalogRetry::default();
                    while let Err(error) = self.publishing.check(&content) {
                        let host = self.conn.host();
                        let waited = Box::pin(retry.wait(host.session(), error)).await;
                        waited.map_err(Fault::of(PUBLISH))?;
                    }
                    self.publish(content, cost).map_err(Fault::of(PUBLISH))?;
                }
                ChannelRequest::Discarded(fault) => return Err(fault),
                ChannelRequest::Flush { .. } => {}
                ChannelRequest::AwaitFlushes(flushes) => {
                    // Wait for other channels to store their rejects and nacks, but with a timeout
                    // in case one is stuck.
                    let _ = timeout(FLUSH_TIMEOUT, flushes.closed()).await;
                }
                ChannelRequest::Method(AMQPClass::Channel(Method::Close(_))) => {
                    return Ok(ControlFlow::Break(()));
                }
                ChannelRequest::Method(method) => {
                    let fault = Fault::of(id_of(&method));
                    if let Some(ack) = methods::parse_ack(&method) {
                        self.acknowledge(ack).map_err(fault)?;
                        continue;
                    }
                    Box::pin(self.handle_with_retries(method)).await.map_err(fault)?;
                    // Handling the AMQP method may have taken long. Return to the event loop, so
                    // that it can renew leases and deliver messages.
                    self.continue_commit()?;
                    return Ok(ControlFlow::Continue(()));
                }
            }
        }
    }

    /// Starts all of the channel's pending work: publishing, delivering, settling and fetching
    /// messages. Returns true if the connection's output buffer is full.
    fn advance(&mut self) -> bool {
        self.publishing.start();
        let has_waiter = !self.pending.is_empty() || self.is_committing();
        // A method must see the queue as the client does, and a requeued message must be delivered
        // before later ones.
        let has_requeues = self.unacked.settler.has_requeues();
        if has_requeues {
            self.consumers.record_requeue();
        }
        self.consumers.return_read_ahead(&mut self.unacked, has_waiter || has_requeues);
        let congested = self.consumers.deliver(&mut self.unacked);
        if has_waiter {
            self.unacked.settler.flush();
        } else if self.unacked.settler.is_due() {
            self.unacked.settler.start();
        }
        // Stop fetching messages while a command waits for the channel's acknowledgements to be
        // stored. Otherwise `no-ack` deliveries would keep adding acknowledgements, and it could
        // wait forever.
        let is_draining = has_waiter && self.publishing.len() == 0 && !self.is_idle();
        // To preserve order, a requeue must complete before the next message is fetched.
        if !congested && !is_draining && self.unacked.settler.permits_receiving() {
            // Each commit of a transaction would return the messages that were read ahead.
            self.consumers.request_messages(self.transaction.is_none());
        }
        let counts = (self.unacked.len(), self.publishing.len());
        self.conn.update_channel_info(self.number, |info| {
            (info.unacknowledged, info.unconfirmed) = counts
        });
        congested
    }

    fn tick(&mut self) -> Result<(), AmqpError> {
        self.next_tick = Instant::now() + TICK_INTERVAL;
        self.consumers.return_stalled(&mut self.unacked);
        self.unacked.renew().map_err(|timeout| {
            let (number, ms) = (self.number, timeout.as_millis());
            let text = format!(
                "delivery acknowledgement on channel {number} timed out. Timeout value used: {ms} \
                 ms. See amqp.consumer_timeout_ms and x-consumer-timeout"
            );
            AmqpError::new(AmqpError::PRECONDITION_FAILED, text)
        })
    }

    /// Requeues the channel's unacknowledged deliveries, and waits until its pending publishes are
    /// stored.
    async fn drain(&mut self) -> Result<(), Fault> {
        let committed = self.finish_commit().await;
        self.transaction = None;
        let failed = !self.is_evicted && self.conn.ended_by.get() != Some(&EndedBy::Node);
        let Self { consumers, unacked, publishing, .. } = self;
        let release_all = async {
            // Settle first, so that rejected messages are dead-lettered before an auto-delete queue
            // is deleted.
            unacked.settler.finish().await;
            consumers.close_all(unacked, failed).await;
            unacked.requeue_all(failed);
            unacked.settler.finish().await;
        };
        let stored = tokio::join!(release_all, publishing.finish()).1;
        committed.and(stored.map_err(Fault::of(PUBLISH)))
    }

    /// Sends `channel.close`, then discards commands until the client confirms the close.
    async fn fail(&mut self, fault: Fault) {
        let Fault { error, method: (class_id, method_id) } = fault;
        tracing::debug!(channel = self.number, why = error.text, "closing channel");
        let (reply_code, reply_text) = (error.code, short(&error.text));
        self.send(&method!(
            Channel,
            channel::Close { reply_code, reply_text, class_id, method_id }
        ));
        let closes = |command: Command| {
            matches!(command.request, ChannelRequest::Method(AMQPClass::Channel(Method::Close(_))))
        };
        let mut batch = Vec::from(std::mem::take(&mut self.pending));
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
            self.conn
                .registration
                .close(Fault::new(AmqpError::INTERNAL_ERROR, "channel task panicked"));
        }
    }
}

fn precondition_failed(text: impl std::fmt::Display) -> AmqpError {
    AmqpError::new(AmqpError::PRECONDITION_FAILED, text)
}
