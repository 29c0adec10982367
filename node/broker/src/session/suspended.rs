//! SNS subscriptions that are suspended because their queue was deleted. Once it is recreated, the
//! SQS gateway evaluates the new queue's policy and resumes them as the system principal.

use kontiki_queues::exchanges::BindingInfo;
use kontiki_shards::Error;

use crate::counters::Verb;
use crate::session::Session;

impl Session {
    /// Returns the keys of up to `limit` bindings of an exchange that are not suspended.
    ///
    /// # Errors
    /// The client has no permission on the exchange, or the catalog is not current.
    pub fn active_keys(&self, exchange: &str, limit: usize) -> Result<Vec<String>, Error> {
        self.caller.authorize_verb(Verb::DescribeExchange, exchange)?;
        self.services.queues.active_keys(exchange, limit)
    }

    /// Returns the suspended subscriptions of an exchange whose queues exist again.
    ///
    /// # Errors
    /// The client has no permission on the exchange.
    pub fn resumable_bindings(&self, exchange: &str) -> Result<Vec<BindingInfo>, Error> {
        self.caller.authorize_verb(Verb::DescribeExchange, exchange)?;
        Ok(self.services.queues.resumable_bindings(exchange))
    }

    /// Resumes a suspended binding for the queue with this id, unless either has been deleted.
    ///
    /// # Errors
    /// The client lacks permission to create the binding, or the catalog is unavailable.
    pub async fn resume_binding(&self, listed: &BindingInfo, queue: u64) -> Result<(), Error> {
        let call = self.start_bind(Verb::Bind, &listed.spec)?;
        call.finish(self.services.queues.resume_binding(listed, queue).await)
    }
}
