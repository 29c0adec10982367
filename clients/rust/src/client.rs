//! The client handle, shared by producers, consumers and the admin client.

mod retry;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kontiki_proto::v1;
use tokio::sync::watch;
use v1::log_client::{LogClient, methods};

pub(crate) use self::retry::{Caller, RetryPolicy};
use crate::availability::Availability;
use crate::conversion::Conversion;
use crate::metadata::MetadataCache;
use crate::pool::{Connect, Pool, Tcp};
use crate::security::Channel;
use crate::{
    Admin, Consumer, ConsumerOptions, Error, Isolation, Options, Producer, ProducerOptions,
    Security,
};

/// A handle to a cluster. Clones are cheap and share connections and metadata.
#[derive(Debug, Clone)]
pub struct Client {
    shared: Arc<Shared>,
    isolation: Isolation,
    conversion: Conversion,
}

#[derive(Debug)]
struct Shared {
    options: Arc<Options>,
    pool: Arc<Pool>,
    metadata: Arc<MetadataCache>,
    refreshing: AtomicBool,
    availability: Availability,
}

/// Timeout of a metadata request to one node. It is short because nodes serve metadata from memory.
const METADATA_TIMEOUT: Duration = Duration::from_secs(2);

impl Client {
    /// Creates a client. It connects to the nodes on first use.
    ///
    /// # Errors
    /// Returns INVALID if an option is out of range.
    pub fn new(options: Options) -> Result<Self, Error> {
        Self::with_connect(options, Arc::new(Tcp))
    }

    /// Creates a client that uses TLS, authenticates with credentials, or both.
    ///
    /// # Errors
    /// Same as [`Client::new`].
    pub fn secured(options: Options, security: Security) -> Result<Self, Error> {
        Self::build(options, Arc::new(Tcp), security)
    }

    /// Creates a client that opens its connections with a custom connector instead of TCP.
    ///
    /// # Errors
    /// Same as [`Client::new`].
    pub fn with_connect(options: Options, connect: Arc<dyn Connect>) -> Result<Self, Error> {
        Self::build(options, connect, Security::default())
    }

    fn build(
        options: Options,
        connect: Arc<dyn Connect>,
        security: Security,
    ) -> Result<Self, Error> {
        options.validate()?;
        let metadata = Arc::new(MetadataCache::new(&options));
        let options = Arc::new(options);
        let pool = Arc::new(Pool::new(options.clone(), connect, security, metadata.clone()));
        let refreshing = AtomicBool::new(false);
        let availability = Availability::default();
        let shared = Arc::new(Shared { options, pool, metadata, refreshing, availability });
        Ok(Self { shared, isolation: Isolation::default(), conversion: Conversion::default() })
    }

    /// Returns a clone whose consumers, fetches and offset lookups have this isolation level. The
    /// default is [`Isolation::ReadCommitted`], which subscriptions always use.
    #[must_use]
    pub fn with_isolation(&self, isolation: Isolation) -> Self {
        Self { isolation, ..self.clone() }
    }

    /// Returns a clone that reads every record, message and event as JSON of the version with the
    /// label `version`, using the converters of `subject`. Reads fail if there is no such subject.
    ///
    /// Workers and processors do not call their handler for a value that cannot be converted, but
    /// fail with the class `conversion`. Other reads return it unchanged, with the reason in
    /// [`ConsumedRecord::conversion_error`](crate::ConsumedRecord::conversion_error),
    /// [`v1::IncomingMessage::conversion_error`], [`v1::Record::conversion_error`] or
    /// [`v1::Event::conversion_error`].
    #[must_use]
    pub fn converting(&self, subject: &str, version: &str) -> Self {
        Self { conversion: self.conversion.converting(subject, version), ..self.clone() }
    }

    /// Returns a clone that reads values and keys in Confluent's wire format as plain JSON. Other
    /// values arrive unchanged. Failures are reported as for [`Client::converting`].
    #[must_use]
    pub fn decoding(&self) -> Self {
        Self { conversion: self.conversion.decoding(), ..self.clone() }
    }

    /// Like [`Client::decoding`], but an Avro decimal is a string such as `"12.30"`, not base64.
    #[must_use]
    pub fn decoding_decimals(&self) -> Self {
        Self { conversion: self.conversion.decoding_decimals(), ..self.clone() }
    }

    /// Returns the failure of a delivery that has this conversion error. If the client asks for no
    /// conversion, the error is only a header that the sender has forwarded.
    pub(crate) fn conversion_failure(&self, error: Option<&str>) -> Option<crate::Failure> {
        let error = error.filter(|_| self.conversion.is_active())?;
        Some(crate::Failure::new("conversion", error))
    }

    /// Returns the isolation level of this client's consumers.
    #[must_use]
    pub fn isolation(&self) -> Isolation {
        self.isolation
    }

    /// Returns a watch channel that reports when the cluster is unavailable.
    ///
    /// The value is `Some(error)` while calls are being retried and no node has responded for a
    /// second or more, and `None` otherwise. Use it to report an outage before
    /// [`Options::retry_timeout_ms`] elapses.
    #[must_use]
    pub fn trouble(&self) -> watch::Receiver<Option<Error>> {
        self.shared.availability.watch()
    }

    /// Returns the cluster's nodes and the partition leaders of `topics` (at most 10,000 names).
    /// The entry of a topic that does not exist contains an error.
    ///
    /// # Errors
    /// Returns UNAVAILABLE or UNKNOWN if no node responds within `retry_timeout_ms`.
    pub async fn metadata(&self, topics: &[&str]) -> Result<v1::MetadataResponse, Error> {
        let topics = topics.iter().map(|topic| (*topic).to_owned()).collect();
        self.fetch_metadata(v1::MetadataRequest { topics, ..Default::default() }).await
    }

    /// Like [`Client::metadata`], but for all topics.
    ///
    /// # Errors
    /// Same as [`Client::metadata`].
    pub async fn metadata_of_all(&self) -> Result<v1::MetadataResponse, Error> {
        let page = |after| v1::MetadataRequest {
            all_topics: true,
            pages: true,
            after,
            ..Default::default()
        };
        let mut all = self.fetch_metadata(page(String::new())).await?;
        while all.more
            && let Some(last) = all.topics.last()
        {
            let next = self.fetch_metadata(page(last.topic.clone())).await?;
            all.topics.extend(next.topics);
            all.more = next.more;
        }
        Ok(all)
    }

    /// Returns a client for managing topics, queues and the cluster.
    #[must_use]
    pub fn admin(&self) -> Admin {
        Admin::new(self.clone())
    }

    /// Creates a producer. An idempotent producer requests its producer id during this call.
    ///
    /// # Errors
    /// Returns INVALID if an option is out of range, and UNAVAILABLE or UNKNOWN if no node
    /// responds.
    pub async fn producer(&self, options: ProducerOptions) -> Result<Producer, Error> {
        Producer::new(self.clone(), options).await
    }

    /// Creates a consumer. It reads nothing until partitions are assigned to it.
    ///
    /// # Errors
    /// Returns INVALID if an option is out of range.
    pub fn consumer(&self, options: ConsumerOptions) -> Result<Consumer, Error> {
        Consumer::new(self.clone(), options)
    }

    /// Returns the options that the client was created with.
    #[must_use]
    pub fn options(&self) -> &Options {
        &self.shared.options
    }

    pub(crate) fn cache(&self) -> &MetadataCache {
        &self.shared.metadata
    }

    pub(crate) fn pool(&self) -> &Arc<Pool> {
        &self.shared.pool
    }

    /// Returns a channel to a node that asks for this client's conversion and isolation level.
    pub(crate) async fn channel(&self, address: &Arc<str>) -> Result<Channel, Error> {
        let mut channel = self.pool().get(address).await?;
        channel.conversion = self.conversion.clone();
        channel.isolation = Some(self.isolation);
        Ok(channel)
    }

    /// Returns a gRPC client of the log service with this client's message size limits.
    pub(crate) fn log(&self, channel: Channel) -> LogClient<Channel> {
        let bytes_max = self.shared.options.message_bytes_max;
        LogClient::new(channel)
            .max_decoding_message_size(bytes_max)
            .max_encoding_message_size(bytes_max)
    }

    async fn fetch_metadata(
        &self,
        request: v1::MetadataRequest,
    ) -> Result<v1::MetadataResponse, Error> {
        let call =
            self.call(RetryPolicy::Always).timeout(self.request_timeout().min(METADATA_TIMEOUT));
        let response = call.unary(methods::metadata, request).await?;
        self.cache().update(&response);
        // If a partition has no known leader, the responding node may be cut off from the cluster.
        // Ask another node next time.
        if response.topics.iter().flat_map(|topic| &topic.partitions).any(|info| info.leader == 0) {
            self.cache().prefer_next();
        }
        Ok(response)
    }

    /// Refreshes the metadata of a topic and returns its number of partitions.
    ///
    /// # Errors
    /// Returns NOT_FOUND if the topic does not exist; otherwise as [`Client::metadata`].
    pub(crate) async fn refresh(&self, topic: &str) -> Result<u32, Error> {
        let response = self.metadata(&[topic]).await?;
        let entry = response.topics.into_iter().find(|entry| entry.topic == topic);
        match entry {
            Some(v1::TopicMetadata { error: Some(error), .. }) => Err(error.into()),
            Some(entry) => Ok(u32::try_from(entry.partitions.len()).unwrap_or(u32::MAX)),
            None => {
                let message = format!("metadata response does not include topic {topic}");
                Err(Error::new(v1::ErrorKind::Internal, message))
            }
        }
    }

    /// Refreshes the metadata of a topic in the background, unless a refresh is already running.
    pub(crate) fn refresh_soon(&self, topic: &Arc<str>) {
        self.refresh_all_soon(std::slice::from_ref(topic));
    }

    /// Like [`Client::refresh_soon`], but for several topics in one request.
    pub(crate) fn refresh_all_soon(&self, topics: &[Arc<str>]) {
        if topics.is_empty() || self.shared.refreshing.swap(true, Ordering::AcqRel) {
            return;
        }
        let (client, topics) = (self.clone(), topics.to_vec());
        tokio::spawn(async move {
            let names: Vec<&str> = topics.iter().map(|topic| &**topic).collect();
            if let Err(error) = client.metadata(&names).await {
                tracing::debug!(?topics, %error, "metadata refresh failed");
            }
            client.shared.refreshing.store(false, Ordering::Release);
        });
    }
}
