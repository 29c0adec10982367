//! Implements `queue.delete`, `queue.purge` and the deletion of exclusive queues.

use futures_util::stream::{self, StreamExt as _};
use kontiki_broker::access::{Kind as ResourceKind, Right};
use kontiki_broker::queues::DeleteIf;
use kontiki_broker::{Code, Error, Kind, boxed};

use super::{AmqpError, Queue, QueueType, VirtualHost};

/// Number of exclusive queues that are deleted concurrently.
pub(super) const DELETE_CONCURRENCY: usize = 16;

impl VirtualHost {
    /// Deletes a queue or stream, if it exists. Returns its number of ready messages.
    ///
    /// # Errors
    /// Reply code 403, 405 or 406, as in RabbitMQ.
    #[boxed]
    pub async fn delete_queue(
        &self,
        name: &str,
        if_unused: bool,
        if_empty: bool,
    ) -> Result<u32, AmqpError> {
        self.session.catalog_barrier().await?;
        let queue = match self.queue(name) {
            Err(lookup_error) if lookup_error.code == AmqpError::NOT_FOUND => return Ok(0),
            found => found?,
        };
        self.authorize("delete_queue", Right::Delete, queue.kind.resource_kind(), name)?;
        let (messages, consumers) = match Box::pin(self.counts(&queue)).await {
            Err(error) if error.kind == Kind::NotFound && !if_empty => (0, 0),
            counts => counts.map_err(|error| self.queue_error(name, error))?,
        };
        let resource = self.describe_resource(ResourceKind::Queue, name);
        let refuse = |reason| Err(AmqpError::precondition(format!("{resource} {reason}")));
        if if_empty && messages > 0 {
            return refuse("not empty");
        }
        if if_unused && consumers > 0 {
            return refuse("in use");
        }
        // The queue checks again, because a message or consumer may have arrived since.
        match self.remove(&queue, DeleteIf { unused: if_unused, empty: if_empty }).await {
            Ok(()) => Ok(messages),
            Err(error) if error.code == Code::QUEUE_NOT_EMPTY => refuse("not empty"),
            Err(error) if error.code == Code::QUEUE_EXCLUSIVE => refuse("in use"),
            Err(error) => Err(self.queue_error(name, error)),
        }
    }

    /// Purges a queue and returns the number of messages removed.
    ///
    /// # Errors
    /// Reply code 403, 404, 405, or 540 for a stream, as in RabbitMQ.
    #[boxed]
    pub async fn purge_queue(&self, name: &str) -> Result<u32, AmqpError> {
        let queue = self.queue(name)?;
        if queue.kind == QueueType::Stream {
            let resource = self.describe_resource(ResourceKind::Queue, name);
            let reason = format!("queue.purge not supported by stream queues {resource}");
            return Err(AmqpError::new(AmqpError::NOT_IMPLEMENTED, reason));
        }
        let purged = self.session.purge_queue(&queue.native).await;
        let purged = purged.map_err(|error| self.queue_error(name, error))?;
        Ok(u32::try_from(purged).unwrap_or(u32::MAX))
    }

    /// Whether a queue may be deleted when its last consumer leaves. Also true if the queue is not
    /// found, because another channel may still be declaring it.
    pub(crate) fn may_auto_delete(&self, name: &str) -> bool {
        self.as_system().find(name).ok().flatten().is_none_or(|queue| queue.auto_delete)
    }

    /// Records that the connection has ended, so that other connections wait for its queues.
    pub(crate) fn begin_closing(&self) {
        if let Some(owner) = &self.owner {
            owner.registration.begin_closing();
        }
    }

    /// Deletes the connection's exclusive queues. Called when the connection closes.
    #[boxed]
    pub async fn close(&self) {
        let Some(owner) = &self.owner else { return };
        let names = std::mem::take(&mut *owner.queues.lock());
        let discard = |name: String| async move {
            if let Ok(Some(queue)) = self.as_system().find(&name)
                && self.owns(&queue)
                && let Err(error) = self.discard(&queue).await
            {
                tracing::debug!(queue = queue.native, %error, "failed to delete exclusive queue; \
                     retrying");
            }
        };
        stream::iter(names).for_each_concurrent(DELETE_CONCURRENCY, discard).await;
    }

    /// Deletes an exclusive queue. If this fails, the maintenance task deletes it later.
    pub(super) async fn discard(&self, queue: &Queue) -> Result<(), Error> {
        let _turn = self.system.declaration_turn().await;
        self.as_system().remove(queue, DeleteIf::default()).await
    }

    async fn remove(&self, queue: &Queue, conditions: DeleteIf) -> Result<(), Error> {
        let removed = self.session.delete_by_id_if(queue.id, conditions);
        match Box::pin(removed).await {
            Err(error) if error.kind == Kind::NotFound => Ok(()),
            removed => removed,
        }
    }
}
