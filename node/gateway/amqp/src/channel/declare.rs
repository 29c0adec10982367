//! Handlers for `queue.*` and `exchange.*` methods. Their rules are in
//! [`topology`](crate::topology).

use amq_protocol::protocol::exchange::AMQPMethod as Exchange;
use amq_protocol::protocol::queue::{self, AMQPMethod as Queue};
use amq_protocol::types::{FieldTable, ShortString};

use super::Channel;
use super::methods::{MethodResult, unexpected_method};
use crate::message::{REPLY_QUEUE, reply_address};
use crate::topology::{
    AmqpError, Binding, DeclareExchange, DeclareQueue, DeclaredQueue, Destination, arguments,
    binary_values,
};
use crate::wire::encode::{method, short};

fn binding(
    source: ShortString,
    destination: Destination,
    key: &str,
    table: &FieldTable,
) -> Result<Binding, AmqpError> {
    let (arguments, binary_values) = (arguments(table), binary_values(table)?);
    Ok(Binding { source: source.into(), destination, key: key.into(), arguments, binary_values })
}

impl Channel {
    /// Resolves a queue name. An empty name means the last queue declared on this channel.
    pub(super) fn queue_name(&self, name: &ShortString) -> Result<String, AmqpError> {
        if !name.as_str().is_empty() {
            return Ok(name.to_string());
        }
        let none = || AmqpError::new(AmqpError::NOT_FOUND, "no previously declared queue");
        self.last_queue.clone().ok_or_else(none)
    }

    /// Resolves the destination and routing key of a binding. If the queue name and the key are
    /// both empty, both default to the name of the last declared queue.
    fn binding_target(
        &self,
        queue: &ShortString,
        key: ShortString,
    ) -> Result<(Destination, String), AmqpError> {
        let name = self.queue_name(queue)?;
        let both = queue.as_str().is_empty() && key.as_str().is_empty();
        let key = if both { name.clone() } else { key.into() };
        Ok((Destination::Queue(name), key))
    }

    pub(super) async fn queue(&mut self, method: Queue) -> MethodResult {
        let host = self.conn.host();
        let (nowait, response) = match method {
            Queue::Declare(declare) => {
                let declared = self.declare_queue(&declare).await?;
                let (message_count, consumer_count) = (declared.messages, declared.consumers);
                let queue = short(self.last_queue.insert(declared.name));
                let ok = method!(Queue, queue::DeclareOk { queue, message_count, consumer_count });
                (declare.nowait, ok)
            }
            Queue::Bind(bind) => {
                let (to, key) = self.binding_target(&bind.queue, bind.routing_key)?;
                host.bind(binding(bind.exchange, to, &key, &bind.arguments)?).await?;
                (bind.nowait, method!(Queue, queue::BindOk {}))
            }
            Queue::Unbind(unbind) => {
                let (to, key) = self.binding_target(&unbind.queue, unbind.routing_key)?;
                host.unbind(binding(unbind.exchange, to, &key, &unbind.arguments)?).await?;
                (false, method!(Queue, queue::UnbindOk {}))
            }
            Queue::Purge(purge) => {
                let name = self.queue_name(&purge.queue)?;
                let message_count = host.purge_queue(&name).await?;
                (purge.nowait, method!(Queue, queue::PurgeOk { message_count }))
            }
            Queue::Delete(queue::Delete { queue, if_unused, if_empty, nowait }) => {
                let name = self.queue_name(&queue)?;
                let message_count = host.delete_queue(&name, if_unused, if_empty).await?;
                (nowait, method!(Queue, queue::DeleteOk { message_count }))
            }
            Queue::DeclareOk(_)
            | Queue::BindOk(_)
            | Queue::UnbindOk(_)
            | Queue::PurgeOk(_)
            | Queue::DeleteOk(_) => return Err(unexpected_method()),
        };
        Ok((!nowait).then_some(response))
    }

    async fn declare_queue(
        &mut self,
        declare: &queue::Declare,
    ) -> Result<DeclaredQueue, AmqpError> {
        let queue::Declare { passive, durable, exclusive, auto_delete, .. } = *declare;
        let host = self.conn.host();
        let name =
            if passive { self.queue_name(&declare.queue)? } else { declare.queue.to_string() };
        if !name.starts_with(REPLY_QUEUE) {
            let arguments = arguments(&declare.arguments);
            let declare =
                DeclareQueue { name, passive, durable, exclusive, auto_delete, arguments };
            return host.declare_queue(declare).await;
        }
        // With direct reply-to, an RPC server declares the reply queue to check that the requester
        // is still connected.
        let exists = match reply_address(&name) {
            Some(address) => host.session().is_awaited(address).await,
            None => name == REPLY_QUEUE,
        };
        if !exists {
            let text = format!("no queue '{name}' in vhost '{}'", host.name());
            return Err(AmqpError::new(AmqpError::NOT_FOUND, text));
        }
        Ok(DeclaredQueue { name, messages: 0, consumers: 1 })
    }

    pub(super) async fn exchange(&mut self, method: Exchange) -> MethodResult {
        let host = self.conn.host();
        let (nowait, response) = match method {
            Exchange::Declare(declare) => {
                let exchange = DeclareExchange {
                    name: declare.exchange.into(),
                    kind: declare.kind.into(),
                    passive: declare.passive,
                    durable: declare.durable,
                    auto_delete: declare.auto_delete,
                    internal: declare.internal,
                    arguments: arguments(&declare.arguments),
                };
                host.declare_exchange(exchange).await?;
                (declare.nowait, method!(Exchange, exchange::DeclareOk {}))
            }
            Exchange::Delete(delete) => {
                host.delete_exchange(delete.exchange.as_str(), delete.if_unused).await?;
                (delete.nowait, method!(Exchange, exchange::DeleteOk {}))
            }
            Exchange::Bind(bind) => {
                let (to, key) = (Destination::Exchange(bind.destination.into()), bind.routing_key);
                host.bind(binding(bind.source, to, key.as_str(), &bind.arguments)?).await?;
                (bind.nowait, method!(Exchange, exchange::BindOk {}))
            }
            Exchange::Unbind(bound) => {
                let (to, key) =
                    (Destination::Exchange(bound.destination.into()), bound.routing_key);
                host.unbind(binding(bound.source, to, key.as_str(), &bound.arguments)?).await?;
                (bound.nowait, method!(Exchange, exchange::UnbindOk {}))
            }
            Exchange::DeclareOk(_)
            | Exchange::DeleteOk(_)
            | Exchange::BindOk(_)
            | Exchange::UnbindOk(_) => return Err(unexpected_method()),
        };
        Ok((!nowait).then_some(response))
    }
}
