//! SNS subscriptions whose queue was deleted. They are kept but deliver nothing. If the queue is
//! recreated and its policy allows it, the SQS gateway reactivates them.

use kontiki_base::Error;
use kontiki_queues::exchanges::{BindingInfo, Subscriber};
use kontiki_shards::boxed;

use crate::counters::Verb;
use crate::session::Session;

impl Session {
    /// Returns the keys of up to `limit` bindings of an exchange. Skips bindings that are suspended
    /// because their queue was deleted.
    pub fn active_keys(&self, exchange: &str, limit: usize) -> Result<Vec<String>, Error> {
        self.caller.authorize_verb(Verb::DescribeExchange, exchange)?;
        self.services.queues.active_keys(exchange, limit)
    }

    /// Returns the SNS subscriptions of an exchange that can be reactivated: their queue was
    /// deleted, and has been recreated.
    pub fn resumable_bindings(&self, exchange: &str) -> Result<Vec<BindingInfo>, Error> {
        self.caller.authorize_verb(Verb::DescribeExchange, exchange)?;
        Ok(self.services.queues.resumable_bindings(exchange))
    }

    /// Returns the SNS subscriptions of an exchange whose delivery depends on a queue policy, or
    /// that have a dead-letter queue.
    pub fn subscribers(&self, exchange: &str) -> Result<Vec<Subscriber>, Error> {
        self.caller.authorize_verb(Verb::DescribeExchange, exchange)?;
        self.services.queues.subscribers(exchange)
    }

    /// Reactivates a binding whose queue was deleted and has been recreated with the id `queue`.
    /// Does nothing if the binding or the new queue no longer exists.
    #[boxed]
    pub async fn resume_binding(&self, listed: &BindingInfo, queue: u64) -> Result<(), Error> {
        let call = self.start_bind(Verb::Bind, &listed.spec)?;
        call.finish(self.services.queues.resume_binding(listed, queue).await)
    }
}
