//! Dispatches channel methods to their handlers.

use std::pin::pin;
use std::time::Duration;

use amq_protocol::protocol::basic::{AMQPMethod as Basic, Ack, Nack, Reject};
use amq_protocol::protocol::{AMQPClass, access, channel, confirm, exchange, queue};
use kontiki_broker::queues::Action;
use tokio::time::{sleep, sleep_until};

use super::settler::requeue;
use super::unacked::ClientAck;
use super::{Channel, precondition_failed};
use crate::catalog_retry::CatalogRetry;
use crate::topology::AmqpError;
use crate::wire::encode::method;

/// A declaration gives up its turn after this time, because it probably waits for a failed shard.
const TURN_DURATION_MAX: Duration = Duration::from_secs(3);

/// Result of a method handler: the response, or `None` if there is none to send (`nowait`).
pub(super) type MethodResult = Result<Option<AMQPClass>, AmqpError>;

/// Parses `basic.ack`, `basic.nack` or `basic.reject`; returns `None` for other methods.
pub(super) fn parse_ack(method: &AMQPClass) -> Option<ClientAck> {
    // As in RabbitMQ before 4.3, every requeue counts toward the delivery limit. This must agree
    // with the version that the handshake announces.
    let negative_action = |is_requeue| if is_requeue { requeue(true) } else { Action::Discard };
    let AMQPClass::Basic(method) = method else { return None };
    let (tag, multiple, action) = if let Basic::Ack(Ack { delivery_tag, multiple }) = *method {
        (delivery_tag, multiple, Action::Acknowledge)
    } else if let Basic::Nack(Nack { delivery_tag, multiple, requeue }) = *method {
        (delivery_tag, multiple, negative_action(requeue))
    } else if let Basic::Reject(Reject { delivery_tag, requeue }) = *method {
        (delivery_tag, false, negative_action(requeue))
    } else {
        return None;
    };
    Some(ClientAck { tag, multiple, action })
}

/// Whether a method must wait until earlier publishes and acknowledgements are stored.
pub(super) fn is_barrier(method: &AMQPClass) -> bool {
    // `basic.qos` is exempt, because Celery sends it for every scheduled task and waiting would be
    // slow.
    parse_ack(method).is_none() && !matches!(method, AMQPClass::Basic(Basic::Qos(_)))
}

pub(super) fn unexpected_method() -> AmqpError {
    AmqpError::new(AmqpError::COMMAND_INVALID, "unexpected method from client")
}

/// Whether clients send a method in bulk when they reconnect, so that it must wait for its turn.
fn is_declaration(method: &AMQPClass) -> bool {
    matches!(
        method,
        AMQPClass::Queue(_) | AMQPClass::Exchange(_) | AMQPClass::Basic(Basic::Consume(_))
    )
}

/// Whether a method may be repeated although it may have taken effect. An exclusive consumer would
/// be excluded by its first attempt, and a queue with a generated name would stay unless exclusive.
fn is_idempotent(method: &AMQPClass) -> bool {
    use {exchange::AMQPMethod as Exchange, queue::AMQPMethod as Queue};
    matches!(method, AMQPClass::Basic(Basic::Consume(consume)) if !consume.exclusive)
        || matches!(method, AMQPClass::Queue(Queue::Declare(it))
            if it.passive || it.exclusive || !it.queue.as_str().is_empty())
        || matches!(
            method,
            AMQPClass::Queue(Queue::Bind(_))
                | AMQPClass::Exchange(Exchange::Declare(_) | Exchange::Bind(_))
        )
}

impl Channel {
    /// Executes a method, and again once a stale catalog or a lost owner no longer prevents it.
    pub(super) async fn handle_with_retries(&mut self, method: AMQPClass) -> Result<(), AmqpError> {
        let mut retry = CatalogRetry::default();
        loop {
            let host = self.conn.host();
            let turn = match is_declaration(&method) {
                true => Some(self.renew_leases_during(host.session().declaration_turn()).await?),
                false => None,
            };
            let expiry = async move {
                if let Some(turn) = turn {
                    sleep(TURN_DURATION_MAX).await;
                    drop(turn);
                }
                std::future::pending().await
            };
            let handled: Result<(), AmqpError> = tokio::select! {
                biased;
                handled = self.handle_method(method.clone()) => handled,
                never = expiry => never,
            };
            let Err(error) = handled else { return Ok(()) };
            let unlocked = match &error.locked_queue {
                Some(queue) => self.renew_leases_during(host.await_unlocked(queue)).await?,
                None => Err(error),
            };
            let Err(error) = unlocked else { continue };
            if is_idempotent(&method) {
                self.renew_leases_during(retry.wait_idempotent(&host, error)).await??;
            } else {
                self.renew_leases_during(retry.wait(host.session(), error)).await??;
            }
        }
    }

    /// Awaits `wait`, which may take longer than the leases of the channel's deliveries.
    async fn renew_leases_during<T>(
        &mut self,
        wait: impl Future<Output = T>,
    ) -> Result<T, AmqpError> {
        let mut wait = pin!(wait);
        loop {
            let has_messages = self.unacked.len() > 0 || self.consumers.has_undelivered();
            tokio::select! {
                biased;
                done = &mut wait => return Ok(done),
                () = sleep_until(self.next_tick), if has_messages => {
                    self.tick()?;
                    self.unacked.settler.start();
                }
                () = self.unacked.settler.complete_next() => {}
            }
        }
    }

    /// Executes a method and sends its response. Not used for publishes, acknowledgements or
    /// `channel.close`.
    async fn handle_method(&mut self, method: AMQPClass) -> Result<(), AmqpError> {
        let response = match method {
            AMQPClass::Basic(method) => Box::pin(self.basic(method)).await,
            AMQPClass::Queue(method) => Box::pin(self.queue(method)).await,
            AMQPClass::Exchange(method) => Box::pin(self.exchange(method)).await,
            AMQPClass::Tx(method) => self.tx(&method),
            AMQPClass::Confirm(confirm::AMQPMethod::Select(select)) => self.confirm(select.nowait),
            AMQPClass::Channel(channel::AMQPMethod::Flow(channel::Flow { active })) => {
                self.consumers.limits.paused = !active;
                Ok(Some(method!(Channel, channel::FlowOk { active })))
            }
            AMQPClass::Channel(channel::AMQPMethod::Open(_)) => {
                Err(AmqpError::new(AmqpError::CHANNEL_ERROR, "second 'channel.open' seen"))
            }
            AMQPClass::Access(access::AMQPMethod::Request(_)) => {
                Ok(Some(method!(Access, access::RequestOk {})))
            }
            AMQPClass::Connection(_)
            | AMQPClass::Channel(_)
            | AMQPClass::Access(_)
            | AMQPClass::Confirm(_) => Err(unexpected_method()),
        };
        if let Some(response) = response? {
            self.send(&response);
        }
        Ok(())
    }

    fn confirm(&mut self, nowait: bool) -> MethodResult {
        if self.transaction.is_some() {
            return Err(precondition_failed("cannot switch from tx to confirm mode"));
        }
        self.publishing.confirmed.get_or_insert(0);
        self.conn.update_channel_info(self.number, |info| info.confirm = true);
        Ok((!nowait).then_some(method!(Confirm, confirm::SelectOk {})))
    }

    async fn basic(&mut self, method: Basic) -> MethodResult {
        match method {
            Basic::Qos(qos) => Ok(Some(self.qos(&qos))),
            Basic::Consume(consume) => self.consume(consume).await,
            Basic::Cancel(cancel) => {
                let consumer_tag = cancel.consumer_tag;
                self.consumers.cancel(consumer_tag.as_str(), &mut self.unacked).await?;
                self.unacked.settler.finish().await;
                Ok((!cancel.nowait).then_some(method!(Basic, basic::CancelOk { consumer_tag })))
            }
            Basic::Get(get) => self.get(&get).await,
            Basic::RecoverAsync(recover) => self.recover(recover.requeue).map(|()| None),
            Basic::Recover(recover) => {
                self.recover(recover.requeue)?;
                Ok(Some(method!(Basic, basic::RecoverOk {})))
            }
            // Some clients respond to a `basic.cancel` from the broker.
            Basic::CancelOk(_) => Ok(None),
            Basic::QosOk(_)
            | Basic::ConsumeOk(_)
            | Basic::Publish(_)
            | Basic::Return(_)
            | Basic::Deliver(_)
            | Basic::GetOk(_)
            | Basic::GetEmpty(_)
            | Basic::Ack(_)
            | Basic::Reject(_)
            | Basic::RecoverOk(_)
            | Basic::Nack(_) => Err(unexpected_method()),
        }
    }
}
