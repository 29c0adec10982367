//! Subscriptions: a filtered stream of the records of all topics that match a pattern. If the
//! stream breaks, it is reopened on another node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_proto::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use v1::pub_sub_client::PubSubClient;
use v1::{ErrorKind, content_filter::Filter, start_at::At};

use crate::backoff::Retries;
use crate::options::in_range;
use crate::{Client, ConsumedRecord, Error, codes};

/// Capacity of the channel of outgoing stream requests.
const REQUESTS_MAX: usize = 16;
/// Maximum number of partition offsets in one request. An ephemeral subscription with more
/// partitions cannot resume after a failure.
const POSITIONS_MAX: usize = 10_000;

/// Options for [`Client::subscribe`].
#[derive(Debug, Clone, PartialEq)]
pub struct SubscribeOptions {
    /// A pattern of topic names, such as `orders.*`. For a durable subscription, either empty or
    /// the pattern that it was created with.
    pub pattern: String,
    /// The syntax of `pattern`. Default: NATS subject wildcards.
    pub syntax: v1::PatternSyntax,
    /// A filter on records. `None` matches all records.
    pub filter: Option<Filter>,
    /// The start position; `None` starts at the end. A durable subscription uses it only with
    /// `reset`.
    pub from: Option<At>,
    /// The name of a durable subscription. If empty (the default), the subscription is ephemeral.
    pub name: String,
    /// Whether to take over a durable subscription from its current consumer.
    pub takeover: bool,
    /// Whether to reset the positions of a durable subscription to `from`.
    pub reset: bool,
    /// Maximum number of records that the node sends ahead of the application. 1 ..= 10,000;
    /// default 1,000.
    pub credit: u32,
}

impl Default for SubscribeOptions {
    fn default() -> Self {
        Self {
            pattern: String::new(),
            syntax: v1::PatternSyntax::Nats,
            filter: None,
            from: None,
            name: String::new(),
            takeover: false,
            reset: false,
            credit: 1_000,
        }
    }
}

/// Records of one partition that match a subscription.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Published {
    /// The topic of the records.
    pub topic: String,
    /// The partition of the records.
    pub partition: u32,
    /// The records, in offset order.
    pub records: Vec<ConsumedRecord>,
    /// The next offset to read. All records below it were delivered or did not match.
    pub next_offset: u64,
}

/// An open subscription, created by [`Client::subscribe`].
#[derive(Debug)]
pub struct Subscription {
    client: Client,
    options: SubscribeOptions,
    stream: Option<OpenStream>,
    /// Whether a stream has been opened before.
    was_opened: bool,
    /// The next offset in each partition.
    positions: BTreeMap<(String, u32), u64>,
    /// The offset that the application has acknowledged in each partition since the gRPC stream was
    /// last opened. Only for durable subscriptions.
    acknowledged: BTreeMap<(String, u32), u64>,
    unsent: BTreeMap<(String, u32), u64>,
    /// Offsets that the application acknowledged before the gRPC stream broke. The node may not
    /// have committed them.
    unconfirmed: BTreeMap<(String, u32), u64>,
    /// Flow-control credit that delivered records have used up, and that is not yet granted to the
    /// node again.
    credit_used: u32,
}

#[derive(Debug)]
struct OpenStream {
    address: Arc<str>,
    requests: mpsc::Sender<v1::SubscribeRequest>,
    responses: Streaming<v1::SubscribeResponse>,
}

impl Client {
    /// Opens a subscription to the topics that match a pattern.
    ///
    /// If its node fails, the subscription is reopened on another node. An ephemeral subscription
    /// resumes at its current position, and a durable one at its committed position. Redelivered
    /// records must be acknowledged again.
    ///
    /// # Errors
    /// Returns INVALID if an option is out of range or the pattern or filter is invalid, NOT_FOUND
    /// if the durable subscription does not exist, CONFLICT if it has another consumer, and
    /// UNAVAILABLE if no node can serve the request within `retry_timeout_ms`.
    pub async fn subscribe(&self, options: SubscribeOptions) -> Result<Subscription, Error> {
        in_range("credit", options.credit.into(), 1, 10_000)?;
        let mut subscription = Subscription {
            client: self.clone(),
            options,
            stream: None,
            was_opened: false,
            positions: BTreeMap::new(),
            acknowledged: BTreeMap::new(),
            unsent: BTreeMap::new(),
            unconfirmed: BTreeMap::new(),
            credit_used: 0,
        };
        subscription.reopen().await?;
        Ok(subscription)
    }
}

impl Subscription {
    /// Waits for the next matching records.
    ///
    /// This method is cancel safe: no records are lost if the future is dropped.
    ///
    /// # Errors
    /// Returns CONFLICT if another consumer has taken over the durable subscription, NOT_FOUND if
    /// it was deleted, and UNAVAILABLE if no node can resume it within `retry_timeout_ms`.
    pub async fn next(&mut self) -> Result<Published, Error> {
        loop {
            if self.stream.is_none() {
                self.reopen().await?;
            }
            self.send_updates();
            let Some(stream) = &mut self.stream else { continue };
            let failure = match stream.responses.message().await {
                Ok(Some(response)) => {
                    if let Some(published) = self.handle_response(response) {
                        return Ok(published);
                    }
                    continue;
                }
                Ok(None) => {
                    Error::new(ErrorKind::Unavailable, "the node closed the subscription stream")
                }
                Err(status) => Error::from_status(&status, &stream.address),
            };
            self.handle_failure(&failure);
            if !failure.is_retriable() {
                return Err(failure);
            }
        }
    }

    /// Acknowledges the partition's records below `published.next_offset`, so that a durable
    /// subscription does not redeliver them. The acknowledgment is sent by the next call to
    /// [`next`](Self::next) or [`close`](Self::close).
    pub fn acknowledge(&mut self, published: &Published) {
        if self.options.name.is_empty() {
            return;
        }
        let key = (published.topic.clone(), published.partition);
        let offset = published.next_offset;
        let at = self.positions.get(&key);
        if self.stream.is_some() && at.is_none() {
            // The topic was deleted.
            return;
        }
        if self.stream.is_none() || at.is_some_and(|at| offset > *at) {
            let unconfirmed = self.unconfirmed.entry(key).or_default();
            *unconfirmed = offset.max(*unconfirmed);
            return;
        }
        if self.unconfirmed.get(&key).is_some_and(|unconfirmed| *unconfirmed <= offset) {
            self.unconfirmed.remove(&key);
        }
        self.acknowledged.insert(key.clone(), offset);
        self.unsent.insert(key, offset);
    }

    /// Closes the subscription. On success, all acknowledgments have been committed.
    ///
    /// # Errors
    /// Returns an error if the node is unreachable, or if an earlier node failed before it
    /// committed an acknowledgment. The affected records may be redelivered.
    pub async fn close(mut self) -> Result<(), Error> {
        if self.stream.is_none() && !self.unconfirmed.is_empty() {
            // Reopen the stream to learn from its start offsets which acknowledgments were
            // committed.
            self.reopen().await?;
        }
        let ended = self.close_stream().await;
        let Some(((topic, partition), offset)) = self.unconfirmed.pop_first() else { return ended };
        let message = format!(
            "acknowledgement of records below offset {offset} of {topic}/{partition} was not \
             committed before the node failed: the records may be redelivered"
        );
        ended.and(Err(Error::new(ErrorKind::Unknown, message)))
    }

    async fn close_stream(&mut self) -> Result<(), Error> {
        let acknowledged = self.unsent_positions();
        let Some(OpenStream { address, requests, mut responses }) = self.stream.take() else {
            return Ok(());
        };
        let timeout = Duration::from_millis(self.client.options().request_timeout_ms);
        let ended = async {
            if !acknowledged.is_empty() {
                let request = v1::SubscribeRequest { acknowledged, ..Default::default() };
                // If the stream is broken, reading it below returns the error.
                let _ = requests.send(request).await;
            }
            drop(requests);
            // Wait for the end of the stream, which means that the node has committed the
            // acknowledgments.
            while responses.message().await?.is_some() {}
            Ok(())
        };
        match tokio::time::timeout(timeout, ended).await {
            Ok(ended) => ended.map_err(|status| Error::from_status(&status, &address)),
            Err(_) => {
                let message = format!("timed out waiting for {address} to close the subscription");
                Err(Error::new(ErrorKind::Unknown, message))
            }
        }
    }

    /// Advances the next offset of each partition in a response, and returns the response's
    /// records, if any.
    fn handle_response(&mut self, response: v1::SubscribeResponse) -> Option<Published> {
        let next_offset = response.positions.first().map_or(0, |position| position.offset);
        for position in response.positions {
            let key = (position.topic, position.partition);
            let previous = self.positions.get(&key);
            if previous.is_some_and(|previous| position.offset < *previous) {
                // A lower offset means that the topic was deleted and recreated, so forget the old
                // acknowledgments.
                for acknowledged in
                    [&mut self.acknowledged, &mut self.unsent, &mut self.unconfirmed]
                {
                    acknowledged.remove(&key);
                }
            }
            self.positions.insert(key, position.offset);
        }
        if response.records.is_empty() {
            return None;
        }
        let count = u32::try_from(response.records.len()).unwrap_or(u32::MAX);
        self.credit_used = self.credit_used.saturating_add(count);
        Some(Published {
            topic: response.topic,
            partition: response.partition,
            records: response.records.into_iter().map(ConsumedRecord::from_wire).collect(),
            next_offset,
        })
    }

    /// Sends pending acknowledgments to the node, and grants it credit for more records. Does not
    /// block.
    fn send_updates(&mut self) {
        if self.credit_used < self.options.credit.div_ceil(2) && self.unsent.is_empty() {
            return;
        }
        let Some(requests) = self.stream.as_ref().map(|stream| stream.requests.clone()) else {
            return;
        };
        // If the channel is full, a later call sends them.
        let Ok(permit) = requests.try_reserve() else { return };
        let acknowledged = self.unsent_positions();
        let credit = std::mem::take(&mut self.credit_used);
        permit.send(v1::SubscribeRequest { credit, acknowledged, ..Default::default() });
    }

    fn unsent_positions(&mut self) -> Vec<v1::SubscriptionPosition> {
        let later = match self.unsent.keys().nth(POSITIONS_MAX).cloned() {
            Some(key) => self.unsent.split_off(&key),
            None => BTreeMap::new(),
        };
        positions(std::mem::replace(&mut self.unsent, later))
    }

    fn handle_failure(&mut self, failure: &Error) {
        if failure.is_retriable() {
            // The stream broke, so it is unknown whether the node committed the acknowledgments
            // sent on it.
            for (key, offset) in std::mem::take(&mut self.acknowledged) {
                let unconfirmed = self.unconfirmed.entry(key).or_default();
                *unconfirmed = offset.max(*unconfirmed);
            }
            self.unsent.clear();
        }
        if let Some(stream) = self.stream.take() {
            tracing::debug!(address = %stream.address, error = %failure, "subscription failed");
            self.client.cache().avoid(&stream.address);
            if failure.is_transport_failure() {
                self.client.pool().discard(&stream.address);
            }
        }
    }

    /// Opens the stream, trying the nodes in turn for up to `retry_timeout_ms`.
    async fn reopen(&mut self) -> Result<(), Error> {
        let mut retries = Retries::new(self.client.options());
        loop {
            let mut last = None;
            for address in self.client.cache().candidates() {
                let failure = match self.open_at(&address).await {
                    Ok(()) => {
                        self.client.cache().prefer(&address);
                        return Ok(());
                    }
                    Err(failure) => failure,
                };
                // After a reconnect, "the subscription already has a consumer" may refer to this
                // client's own broken stream, so retry.
                let still_attached =
                    self.was_opened && failure.code == codes::SUBSCRIPTION_ATTACHED;
                if !failure.is_retriable() && !still_attached {
                    return Err(failure);
                }
                if !still_attached {
                    self.client.cache().avoid(&address);
                }
                tracing::debug!(%address, error = %failure, "failed to open subscription; \
                     retrying");
                last = Some(failure);
            }
            let last = last.expect("there is at least one bootstrap address");
            if !retries.wait(&last).await {
                return Err(last);
            }
        }
    }

    async fn open_at(&mut self, address: &Arc<str>) -> Result<(), Error> {
        let options = self.client.options();
        let timeout = Duration::from_millis(options.request_timeout_ms);
        let bytes_max = options.message_bytes_max;
        let channel = self.client.channel(address).await?;
        let (requests, received) = mpsc::channel(REQUESTS_MAX);
        let first = v1::SubscribeRequest {
            subscribe: Some(self.subscription_request()),
            credit: self.options.credit,
            acknowledged: Vec::new(),
            ..Default::default()
        };
        requests.try_send(first).expect("the channel is empty");
        let opened = async {
            let mut client = PubSubClient::new(channel).max_decoding_message_size(bytes_max);
            let responses = client.subscribe(ReceiverStream::new(received)).await;
            let to_error = |status: tonic::Status| Error::from_status(&status, address);
            let mut responses = responses.map_err(to_error)?.into_inner();
            // The first response confirms the subscription and lists its start positions.
            let ended =
                || Error::new(ErrorKind::Unavailable, "the node closed the subscription stream");
            let first = responses.message().await.map_err(to_error)?.ok_or_else(ended)?;
            Ok::<_, Error>((responses, first))
        };
        let timed_out = |_| {
            let message = format!("{address} did not respond within {} ms", timeout.as_millis());
            Error::new(ErrorKind::Unavailable, message)
        };
        let (responses, first) =
            tokio::time::timeout(timeout, opened).await.map_err(timed_out)??;
        self.stream = Some(OpenStream { address: Arc::clone(address), requests, responses });
        self.was_opened = true;
        self.credit_used = 0;
        // Forget the old offsets: the first response has the offset of every partition that still
        // exists.
        self.positions.clear();
        self.handle_response(first);
        let positions = &self.positions;
        self.unconfirmed.retain(|key, offset| positions.get(key).is_some_and(|at| at < offset));
        Ok(())
    }

    fn subscription_request(&self) -> v1::subscribe_request::Subscription {
        let options = &self.options;
        let is_new = !self.was_opened;
        let resume = !is_new && options.name.is_empty();
        let known = if resume { self.positions.clone() } else { BTreeMap::new() };
        let from = match (is_new, resume) {
            (true, _) => options.from,
            // When resuming, a partition without a known offset was created in the meantime, so
            // read it from the start.
            (false, true) => Some(At::Earliest(true)),
            (false, false) => None,
        };
        v1::subscribe_request::Subscription {
            pattern: options.pattern.clone(),
            syntax: options.syntax.into(),
            filter: options.filter.clone().map(|filter| v1::ContentFilter { filter: Some(filter) }),
            from: from.map(|at| v1::StartAt { at: Some(at) }),
            subscription: options.name.clone(),
            takeover: options.takeover && is_new,
            reset: options.reset && is_new,
            positions: positions(known),
        }
    }
}

fn positions(known: BTreeMap<(String, u32), u64>) -> Vec<v1::SubscriptionPosition> {
    let position =
        |((topic, partition), offset)| v1::SubscriptionPosition { topic, partition, offset };
    known.into_iter().map(position).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Options;

    #[tokio::test]
    async fn close_fails_if_acknowledgments_are_unconfirmed() {
        // Bind a port without listening on it, so that connections are refused and no other process
        // can take it.
        let refusing = tokio::net::TcpSocket::new_v4().unwrap();
        refusing.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let options = Options {
            bootstrap: vec![refusing.local_addr().unwrap().to_string()],
            retry_timeout_ms: 100,
            ..Options::default()
        };
        let mut subscription = Subscription {
            client: Client::new(options).unwrap(),
            options: SubscribeOptions { name: "s".to_owned(), ..SubscribeOptions::default() },
            stream: None,
            was_opened: true,
            positions: BTreeMap::new(),
            acknowledged: BTreeMap::from([(("t".to_owned(), 0), 7)]),
            unsent: BTreeMap::new(),
            unconfirmed: BTreeMap::new(),
            credit_used: 0,
        };
        subscription.handle_failure(&Error::new(ErrorKind::Unavailable, "node failed"));
        assert!(subscription.close().await.is_err(), "no node is available to commit");
    }
}
