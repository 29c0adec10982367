//! Handlers for `basic.qos`, `basic.consume`, `basic.get` and `basic.recover`.

use std::sync::Arc;
use std::time::Duration;

use amq_protocol::protocol::AMQPClass;
use amq_protocol::protocol::basic::{Consume, Get, Qos};
use kontiki_broker::Code;
use kontiki_broker::memory::{Purpose, Share};
use kontiki_broker::queues::Receive;
use tokio::time::Instant;

use super::feed::queue::{QueueConsumer, to_outbound};
use super::feed::{FeedSource, stream};
use super::methods::MethodResult;
use super::unacked::DeliveryOrigin;
use super::{Channel, precondition_failed};
use crate::message::{REPLY_QUEUE, reply_name};
use crate::registry::ConsumerInfo;
use crate::topology::{AmqpError, Queue, QueueType};
use crate::wire::encode::{Frames, method, short};
use crate::wire::fields::{estimated_size, integer};

/// Estimated memory of a consumer, excluding its arguments.
const CONSUMER_BYTES: usize = 8 << 10;

fn integer_argument<T: TryFrom<i64>>(
    consume: &Consume,
    name: &str,
) -> Result<Option<T>, AmqpError> {
    let invalid =
        || precondition_failed(format_args!("invalid arg '{name}': expected an integer in range"));
    let parse =
        |value| integer(value).and_then(|number| number.try_into().ok()).ok_or_else(invalid);
    consume.arguments.inner().get(name).map(parse).transpose()
}

impl Channel {
    pub(super) fn qos(&mut self, qos: &Qos) -> AMQPClass {
        let limits = &mut self.consumers.limits;
        match qos.global {
            true => limits.shared = qos.prefetch_count,
            // As in RabbitMQ, this form also removes the channel's limit.
            false => (limits.per_consumer, limits.shared) = (qos.prefetch_count, 0),
        }
        let both = (limits.per_consumer, limits.shared);
        self.conn
            .update_channel_info(self.number, |info| (info.prefetch, info.global_prefetch) = both);
        method!(Basic, basic::QosOk {})
    }

    pub(super) fn recover(&mut self, requeue: bool) -> Result<(), AmqpError> {
        if !requeue {
            return Err(AmqpError::new(AmqpError::NOT_IMPLEMENTED, "requeue=false"));
        }
        self.unacked.recover(true, |consumer| self.consumers.settled(consumer));
        Ok(())
    }

    fn origin(&self, queue: &Queue, no_ack: bool, timeout_ms: Option<u64>) -> DeliveryOrigin {
        let timeout_ms = timeout_ms.or(queue.consumer_timeout_ms);
        let timeout_ms = timeout_ms.unwrap_or(self.conn.options.consumer_timeout_ms);
        DeliveryOrigin {
            consumer: None,
            name: queue.name.clone(),
            native: queue.native.as_str().into(),
            queue_id: queue.id,
            timeout: (!no_ack).then(|| Duration::from_millis(timeout_ms)),
            prefetch: self.consumers.limits.per_consumer,
            counts_deliveries: queue.kind == QueueType::Quorum,
            allows_read_ahead: false,
        }
    }

    pub(super) async fn consume(&mut self, consume: Consume) -> MethodResult {
        let queue = self.queue_name(&consume.queue)?;
        let tag = match consume.consumer_tag.as_str() {
            "" => self.conn.host().session().consumer_id().replace("kontiki.consumer", "amq.ctag"),
            tag => tag.to_owned(),
        };
        if self.consumers.find(&tag).is_some() {
            let text = format!("attempt to reuse consumer tag '{tag}'");
            return Err(AmqpError::new(AmqpError::NOT_ALLOWED, text));
        }
        let memory = self.reserve_consumer_memory(&consume)?;
        let (origin, source) = match queue.as_str() {
            REPLY_QUEUE => self.open_replies(&consume)?,
            name => self.open_queue(name, &tag, &consume).await?,
        };
        let Consume { no_ack, exclusive, nowait, arguments, .. } = consume;
        let indexed = Some(self.conn.registration.index(&queue));
        let consumer_info = ConsumerInfo {
            queue,
            ack_required: !no_ack,
            exclusive,
            prefetch: origin.prefetch,
            arguments,
            id: match &source {
                FeedSource::Queue(feed) => Some(feed.attachment.id.clone()),
                FeedSource::Stream(_) | FeedSource::Replies(_) => None,
            },
            timeout_ms: origin
                .timeout
                .map_or(0, |it| it.as_millis().try_into().unwrap_or(u64::MAX)),
            _indexed: indexed,
        };
        self.conn.update_channel_info(self.number, |info| {
            drop(info.consumers.insert(tag.clone(), consumer_info))
        });
        let consumer_tag = short(&tag);
        self.consumers.add(tag, origin, source, memory);
        Ok((!nowait).then_some(method!(Basic, basic::ConsumeOk { consumer_tag })))
    }

    /// Reserves memory for a new consumer. Fails at `consumers_max` or if memory is exhausted.
    fn reserve_consumer_memory(&self, consume: &Consume) -> Result<Share, AmqpError> {
        if self.conn.consumers.is_full() {
            let max = self.conn.options.consumers_max;
            let text = format!(
                "consumer limit reached (amqp.consumers_max = {max}): use another connection"
            );
            return Err(AmqpError::new(AmqpError::NOT_ALLOWED, text));
        }
        let (memory, bytes) =
            (&self.conn.memory, CONSUMER_BYTES + estimated_size(&consume.arguments));
        memory.try_reserve(bytes, Purpose::Open).ok_or_else(|| {
            AmqpError::new(
                AmqpError::RESOURCE_ERROR,
                memory.limit_error(bytes, Purpose::Open).detail,
            )
        })
    }

    fn open_replies(&self, consume: &Consume) -> Result<(DeliveryOrigin, FeedSource), AmqpError> {
        if !consume.no_ack {
            return Err(precondition_failed("reply consumer cannot acknowledge"));
        }
        if self.consumers.reply_name().is_some() {
            return Err(precondition_failed("reply consumer already set"));
        }
        let mailbox = self.conn.host().session().mailbox();
        let (name, native) = (reply_name(&mailbox.address()), Arc::default());
        let origin = DeliveryOrigin {
            consumer: None,
            name,
            native,
            queue_id: 0,
            timeout: None,
            prefetch: 0,
            counts_deliveries: false,
            allows_read_ahead: false,
        };
        Ok((origin, FeedSource::Replies(mailbox)))
    }

    async fn open_queue(
        &mut self,
        name: &str,
        tag: &str,
        consume: &Consume,
    ) -> Result<(DeliveryOrigin, FeedSource), AmqpError> {
        let host = self.conn.host();
        let (queue, session) = (host.queue(name)?, host.session());
        let origin =
            self.origin(&queue, consume.no_ack, integer_argument(consume, "x-consumer-timeout")?);
        if queue.kind == QueueType::Stream {
            let reader =
                stream::StreamReader::new(session, &queue.native, &consume.arguments).await?;
            return Ok((origin, FeedSource::Stream(Box::new(reader))));
        }
        let info = session.queue_info(&queue.native);
        let allows_read_ahead =
            !consume.no_ack && info.is_ok_and(|info| info.settings.allows_read_ahead());
        let origin = DeliveryOrigin { allows_read_ahead, ..origin };
        let priority = integer_argument(consume, "x-priority")?.unwrap_or(0);
        match QueueConsumer::new(session, &queue.native, tag, priority, consume.exclusive).await {
            Ok(mut queue_consumer) => {
                let credit = self.consumers.limits.credit_of(&origin, 0);
                let lease_ms = self.conn.options.lease_ms;
                Box::pin(queue_consumer.report_credit(session, &queue.native, credit, lease_ms))
                    .await;
                Ok((origin, FeedSource::Queue(queue_consumer)))
            }
            Err(error) if error.code == Code::QUEUE_EXCLUSIVE => {
                let text = format!("queue '{name}' in vhost '{}' in exclusive use", host.name());
                Err(AmqpError::new(AmqpError::ACCESS_REFUSED, text))
            }
            Err(error) => Err(host.queue_error(name, error)),
        }
    }

    pub(super) async fn get(&mut self, get: &Get) -> MethodResult {
        let (host, name) = (self.conn.host(), self.queue_name(&get.queue)?);
        let (queue, session) = (host.queue(&name)?, host.session());
        if queue.kind == QueueType::Stream {
            let text = format!("basic.get not supported by stream queues: consume from '{name}'");
            return Err(AmqpError::new(AmqpError::NOT_IMPLEMENTED, text));
        }
        let (native, lease_ms) = (queue.native.clone(), Some(self.conn.options.lease_ms.into()));
        let receive =
            Receive { queue: native, max: 1, lease_ms, is_renewed: true, ..Receive::default() };
        let received = session.receive(receive).await;
        let Some(message) = received.map_err(|error| host.queue_error(&name, error))?.pop() else {
            return Ok(Some(method!(Basic, basic::GetEmpty {})));
        };
        let origin = Arc::new(self.origin(&queue, get.no_ack, None));
        let mut message = to_outbound(&origin, message);
        let delivery_tag = self.unacked.add(&origin, message.receipt.take(), Instant::now());
        // The message count is only a hint: failing to read it must not fail the delivery.
        let remaining =
            session.describe_queue(&queue.native).await.map_or(0, |queue| queue.counts.available);
        let (view, mut frames) = (message.view(), Frames::new(self.number));
        frames.method(&method!(
            Basic,
            basic::GetOk {
                delivery_tag,
                redelivered: message.redelivered,
                exchange: short(view.exchange),
                routing_key: short(view.routing_key.unwrap_or(&name)),
                message_count: remaining.try_into().unwrap_or(u32::MAX),
            }
        ));
        frames.content(|out| view.write_properties(out), &message.body, self.conn.frame_max);
        self.conn.output.respond(frames);
        Ok(None)
    }
}
