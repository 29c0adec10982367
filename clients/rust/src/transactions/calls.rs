//! Decides, describes and lists transactions.

use kontiki_proto::v1;
use v1::describe_transaction_request::Subject;
use v1::transactions_client::{TransactionsClient, methods};

use crate::client::RetryPolicy;
use crate::security::Channel;
use crate::{Client, Error};

/// The outcome to apply to a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Decision {
    /// All writes take effect.
    Commit,
    /// No write takes effect.
    Abort,
}

impl Client {
    /// Commits a [prepared](super::Unit::prepare) unit, or aborts any undecided transaction.
    /// Returns when the decision has taken effect. Repeating a decision succeeds.
    ///
    /// # Errors
    /// Returns NOT_FOUND if the transaction is not stored, and CONFLICT if it has the opposite
    /// decision or cannot be committed because it is not prepared. Returns UNAVAILABLE or UNKNOWN
    /// if no node can serve the request within `retry_timeout_ms`; call again then.
    pub async fn decide_transaction(
        &self,
        id: &str,
        decision: Decision,
    ) -> Result<v1::TransactionDescription, Error> {
        let mut request =
            v1::DecideTransactionRequest { transaction_id: id.to_owned(), ..Default::default() };
        request.set_decision(match decision {
            Decision::Commit => v1::TransactionDecision::Commit,
            Decision::Abort => v1::TransactionDecision::Abort,
        });
        let response = self.call(RetryPolicy::Always).unary(methods::decide, request).await?;
        Ok(response.transaction.unwrap_or_default())
    }

    /// Describes a unit of work or a Kafka transaction.
    ///
    /// # Errors
    /// Returns NOT_FOUND if the transaction is not stored, and UNAVAILABLE or UNKNOWN if no node
    /// can serve the request within `retry_timeout_ms`.
    pub async fn describe_transaction(
        &self,
        id: &str,
    ) -> Result<v1::TransactionDescription, Error> {
        let response = self.describe_subject(Subject::TransactionId(id.to_owned())).await?;
        Ok(response.transaction.unwrap_or_default())
    }

    /// Describes an idempotency key. Returns `None` if no committed or unfinished unit holds it.
    ///
    /// # Errors
    /// Returns INVALID if the key is empty or too long, and UNAVAILABLE or UNKNOWN if no node can
    /// serve the request within `retry_timeout_ms`.
    pub async fn describe_key(
        &self,
        key: &str,
    ) -> Result<Option<v1::IdempotencyKeyDescription>, Error> {
        Ok(self.describe_subject(Subject::Key(key.to_owned())).await?.key)
    }

    /// Returns all unfinished transactions whose idempotency key or transactional id starts with
    /// `prefix`, in id order.
    ///
    /// Use it to recover a two-phase commit. For each open or prepared unit, record "aborted" in
    /// the database unless it has a decision there, and then [decide](Client::decide_transaction)
    /// as the database says. Recover again after the [unit timeout](super::Unit::timeout): a
    /// prepare request that is still in flight may not be listed yet.
    ///
    /// # Errors
    /// Returns UNAVAILABLE or UNKNOWN if a shard does not respond within `retry_timeout_ms`.
    pub async fn list_transactions(
        &self,
        prefix: &str,
    ) -> Result<Vec<v1::TransactionDescription>, Error> {
        self.list_all_transactions(prefix, false).await
    }

    /// Like [`Client::list_transactions`], but returns only prepared units. This is not enough
    /// for recovery after a crash: it omits units that are still being prepared.
    ///
    /// # Errors
    /// Same as [`Client::list_transactions`].
    pub async fn list_prepared(
        &self,
        prefix: &str,
    ) -> Result<Vec<v1::TransactionDescription>, Error> {
        self.list_all_transactions(prefix, true).await
    }

    /// Returns a group's committed offsets in 1 to 1,024 partitions, in order, and whether an
    /// unfinished transaction may still change each.
    ///
    /// # Errors
    /// Returns UNAVAILABLE or UNKNOWN if no node can serve the request within `retry_timeout_ms`.
    pub async fn fetch_stable_offsets(
        &self,
        group: &str,
        partitions: Vec<v1::TopicPartition>,
    ) -> Result<Vec<v1::fetch_stable_offsets_response::Position>, Error> {
        Ok(self.fetch_stable_offsets_with_metadata(group, partitions).await?.positions)
    }

    /// Like [`Client::fetch_stable_offsets`], with the text that was committed with each offset.
    ///
    /// # Errors
    /// Same as [`Client::fetch_stable_offsets`].
    pub async fn fetch_stable_offsets_with_metadata(
        &self,
        group: &str,
        partitions: Vec<v1::TopicPartition>,
    ) -> Result<v1::FetchStableOffsetsResponse, Error> {
        let mut request = v1::FetchStableOffsetsRequest::default();
        (request.group, request.partitions) = (group.to_owned(), partitions);
        self.call(RetryPolicy::Always).unary(methods::fetch_offsets, request).await
    }

    async fn describe_subject(
        &self,
        subject: Subject,
    ) -> Result<v1::DescribeTransactionResponse, Error> {
        let request = v1::DescribeTransactionRequest { subject: Some(subject) };
        self.call(RetryPolicy::Always).unary(methods::describe, request).await
    }

    async fn list_all_transactions(
        &self,
        prefix: &str,
        only_prepared: bool,
    ) -> Result<Vec<v1::TransactionDescription>, Error> {
        let mut request = v1::ListTransactionsRequest::default();
        (request.prefix, request.only_prepared) = (prefix.to_owned(), only_prepared);
        let mut all = Vec::new();
        loop {
            let page = self.call(RetryPolicy::Always).unary(methods::list, request.clone()).await?;
            let last = page.transactions.last().filter(|_| page.more);
            let after = last.map(|last| last.transaction_id.clone());
            all.extend(page.transactions);
            let Some(after) = after else { return Ok(all) };
            request.after = after;
        }
    }

    /// Returns a gRPC client of the transaction service with this client's message size limits.
    pub(super) fn transactions(&self, channel: Channel) -> TransactionsClient<Channel> {
        let bytes_max = self.options().message_bytes_max;
        TransactionsClient::new(channel)
            .max_decoding_message_size(bytes_max)
            .max_encoding_message_size(bytes_max)
    }
}

// Released programs copy a position, so it must not get a field such as a string.
const _: fn(&v1::FetchStableOffsetsResponse) -> bool = |response| {
    let position = response.positions[0];
    position.pending
};
