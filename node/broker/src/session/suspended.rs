//! SNS subscriptions that have outlived their queues. The SQS gateway resumes them as the system,
//! after it has evaluated the new queue's policy.

use kontiki_queues::exchanges::Listed;
use kontiki_shards::Error;

use crate::counts::Verb;
use crate::session::Session;

impl Session {
    /// The keys of up to `limit` bindings of an exchange that are not suspended.
    ///
    /// # Errors
    /// The client has no right to the exchange, or the catalog is not current.
    pub fn active_keys(&self, exchange: &str, limit: usize) -> Result<Vec<String>, Error> {
        self.caller.permit(Verb::DescribeExchange, exchange)?;
        self.rooms.queues.active_keys(exchange, limit)
    }

    /// The suspended subscriptions of an exchange whose queues exist again.
    ///
    /// # Errors
    /// The client has no right to the exchange.
    pub fn resumable_bindings(&self, exchange: &str) -> Result<Vec<Listed>, Error> {
        self.caller.permit(Verb::DescribeExchange, exchange)?;
        Ok(self.rooms.queues.resumable_bindings(exchange))
    }

    /// Resumes one of them for the queue of this id, unless either is gone by now.
    ///
    /// # Errors
    /// The client may not bind the two, or the catalog can't be asked.
    pub async fn resume_binding(&self, listed: &Listed, queue: u64) -> Result<(), Error> {
        let call = self.may_bind(Verb::Bind, &listed.bound)?;
        call.done(self.rooms.queues.resume_binding(listed, queue).await)
    }
}
