//! The client: what producer, consumer and administration share. It asks one node after the other
//! until one answers, and repeats what may be repeated.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kontiki_proto::v1;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::{Request, Response, Status};
use v1::log_client::LogClient;

use crate::backoff::Backoff;
use crate::metadata::Metadata;
use crate::pool::{Connect, Pool, Tcp};
use crate::security::Channel;
use crate::trouble::Trouble;
use crate::{
    Admin, Consumer, ConsumerOptions, Error, Options, Producer, ProducerOptions, Security,
};

/// A handle to a cluster. Clones are cheap and share connections and metadata.
#[derive(Debug, Clone)]
pub struct Client {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    options: Arc<Options>,
    pool: Arc<Pool>,
    metadata: Arc<Metadata>,
    refreshing: AtomicBool,
    trouble: Trouble,
}

/// How long a node may take to say what it has in memory; then the next one is asked.
const METADATA_MAX: Duration = Duration::from_secs(2);
/// A node that hasn't answered for so long is told of, and waited for: some calls take their time.
const SILENT: Duration = Duration::from_secs(3);

/// Whether a call may be sent again when nobody knows what became of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Repeat {
    /// It only reads, or does the same when it is done twice.
    Always,
    /// Only if the attempt was surely not carried out.
    IfNotDone,
}

impl Client {
    /// A client with these options. It connects when it is first used.
    ///
    /// # Errors
    /// INVALID, if an option is out of range.
    pub fn new(options: Options) -> Result<Self, Error> {
        Self::with_connect(options, Arc::new(Tcp))
    }

    /// A client with encrypted connections, or one that proves who it is.
    ///
    /// # Errors
    /// As [`Client::new`].
    pub fn secured(options: Options, security: Security) -> Result<Self, Error> {
        Self::connected(options, Arc::new(Tcp), security)
    }

    /// A client whose connections are made by somebody else than TCP.
    ///
    /// # Errors
    /// As [`Client::new`].
    pub fn with_connect(options: Options, connect: Arc<dyn Connect>) -> Result<Self, Error> {
        Self::connected(options, connect, Security::default())
    }

    fn connected(
        options: Options,
        connect: Arc<dyn Connect>,
        security: Security,
    ) -> Result<Self, Error> {
        options.validate()?;
        let metadata = Arc::new(Metadata::new(&options));
        let options = Arc::new(options);
        let pool = Arc::new(Pool::new(options.clone(), connect, security, metadata.clone()));
        let refreshing = AtomicBool::new(false);
        let trouble = Trouble::default();
        Ok(Self { shared: Arc::new(Shared { options, pool, metadata, refreshing, trouble }) })
    }

    /// What keeps calls from being answered: a failure, while no node has answered any for a second
    /// or more and they are still tried; `None` while all is well. For programs that want to say so
    /// before [`Options::retry_timeout_ms`] is over.
    #[must_use]
    pub fn trouble(&self) -> watch::Receiver<Option<Error>> {
        self.shared.trouble.watch()
    }

    /// Nodes, topics (at most 10,000 names), and who leads their partitions. A topic that doesn't
    /// exist has an error in its place.
    ///
    /// # Errors
    /// UNAVAILABLE or UNKNOWN, if no node answers within `retry_timeout_ms`.
    pub async fn metadata(&self, topics: &[&str]) -> Result<v1::MetadataResponse, Error> {
        let topics = topics.iter().map(|topic| (*topic).to_owned()).collect();
        self.ask_metadata(v1::MetadataRequest { topics, ..Default::default() }).await
    }

    /// As [`Client::metadata`], of all topics.
    ///
    /// # Errors
    /// As [`Client::metadata`].
    pub async fn metadata_of_all(&self) -> Result<v1::MetadataResponse, Error> {
        let page = |after| v1::MetadataRequest {
            all_topics: true,
            pages: true,
            after,
            ..Default::default()
        };
        let mut all = self.ask_metadata(page(String::new())).await?;
        while all.more
            && let Some(last) = all.topics.last()
        {
            let next = self.ask_metadata(page(last.topic.clone())).await?;
            all.topics.extend(next.topics);
            all.more = next.more;
        }
        Ok(all)
    }

    /// Topics and the cluster.
    #[must_use]
    pub fn admin(&self) -> Admin {
        Admin::new(self.clone())
    }

    /// A producer with these options. An idempotent one asks for its id here.
    ///
    /// # Errors
    /// INVALID, if an option is out of range; UNAVAILABLE or UNKNOWN, if no node answers.
    pub async fn producer(&self, options: ProducerOptions) -> Result<Producer, Error> {
        Producer::new(self.clone(), options).await
    }

    /// A consumer with these options. It reads nothing before partitions are assigned to it.
    ///
    /// # Errors
    /// INVALID, if an option is out of range.
    pub fn consumer(&self, options: ConsumerOptions) -> Result<Consumer, Error> {
        Consumer::new(self.clone(), options)
    }

    /// The options that it was made with.
    #[must_use]
    pub fn options(&self) -> &Options {
        &self.shared.options
    }

    pub(crate) fn cache(&self) -> &Metadata {
        &self.shared.metadata
    }

    pub(crate) fn pool(&self) -> &Arc<Pool> {
        &self.shared.pool
    }

    /// The log service over a connection, with the limits of this client.
    pub(crate) fn log(&self, channel: Channel) -> LogClient<Channel> {
        let bytes_max = self.shared.options.message_bytes_max;
        LogClient::new(channel)
            .max_decoding_message_size(bytes_max)
            .max_encoding_message_size(bytes_max)
    }

    async fn ask_metadata(
        &self,
        request: v1::MetadataRequest,
    ) -> Result<v1::MetadataResponse, Error> {
        let answer = self
            .call_within(
                None,
                self.patience().min(METADATA_MAX),
                Repeat::Always,
                request,
                |channel, request| async move { self.log(channel).metadata(request).await },
            )
            .await?;
        self.cache().learn(&answer);
        // A node that is cut off from the others answers, but never learns of the new leader.
        if answer.topics.iter().flat_map(|topic| &topic.partitions).any(|info| info.leader == 0) {
            self.cache().prefer_next();
        }
        Ok(answer)
    }

    /// Asks about one topic now.
    ///
    /// # Errors
    /// NOT_FOUND, if there is no such topic; as [`Client::metadata`].
    pub(crate) async fn refresh(&self, topic: &str) -> Result<u32, Error> {
        let answer = self.metadata(&[topic]).await?;
        let about = answer.topics.into_iter().find(|about| about.topic == topic);
        match about {
            Some(v1::TopicMetadata { error: Some(error), .. }) => Err(error.into()),
            Some(about) => Ok(u32::try_from(about.partitions.len()).unwrap_or(u32::MAX)),
            None => {
                let message = format!("the node that was asked didn't say anything of {topic}");
                Err(Error::new(v1::ErrorKind::Internal, message))
            }
        }
    }

    /// Asks about one topic in the background, unless that is under way already.
    pub(crate) fn refresh_soon(&self, topic: &Arc<str>) {
        self.refresh_all_soon(std::slice::from_ref(topic));
    }

    /// As [`Client::refresh_soon`], for several topics in one request.
    pub(crate) fn refresh_all_soon(&self, topics: &[Arc<str>]) {
        if topics.is_empty() || self.shared.refreshing.swap(true, Ordering::AcqRel) {
            return;
        }
        let (client, topics) = (self.clone(), topics.to_vec());
        tokio::spawn(async move {
            let names: Vec<&str> = topics.iter().map(|topic| &**topic).collect();
            if let Err(error) = client.metadata(&names).await {
                tracing::debug!(?topics, %error, "metadata could not be refreshed");
            }
            client.shared.refreshing.store(false, Ordering::Release);
        });
    }

    /// One call, at one node after the other and again after pauses, until one answers.
    pub(crate) async fn call<Q, A, F, Fut>(
        &self,
        repeat: Repeat,
        request: Q,
        send: F,
    ) -> Result<A, Error>
    where
        Q: Clone,
        F: Fn(Channel, Request<Q>) -> Fut,
        Fut: Future<Output = Result<Response<A>, Status>>,
    {
        self.call_within(None, self.patience(), repeat, request, send).await
    }

    /// How long a node may take for one attempt.
    fn patience(&self) -> Duration {
        Duration::from_millis(self.options().request_timeout_ms)
    }

    /// [`Client::call`] about a queue, whose leader is asked first where it is known: another node
    /// would pass the call on.
    pub(crate) async fn call_near<Q, A, F, Fut>(
        &self,
        queue: &str,
        repeat: Repeat,
        request: Q,
        send: F,
    ) -> Result<A, Error>
    where
        Q: Clone,
        F: Fn(Channel, Request<Q>) -> Fut,
        Fut: Future<Output = Result<Response<A>, Status>>,
    {
        self.call_near_within(queue, self.patience(), repeat, request, send).await
    }

    /// [`Client::call_near`], in which each node has as long as `timeout` says.
    pub(crate) async fn call_near_within<Q, A, F, Fut>(
        &self,
        queue: &str,
        timeout: Duration,
        repeat: Repeat,
        request: Q,
        send: F,
    ) -> Result<A, Error>
    where
        Q: Clone,
        F: Fn(Channel, Request<Q>) -> Fut,
        Fut: Future<Output = Result<Response<A>, Status>>,
    {
        if self.cache().is_stale(queue) {
            self.refresh_soon(&Arc::from(queue));
        }
        self.call_within(Some(queue), timeout, repeat, request, send).await
    }

    /// [`Client::call`], in which each node has as long as `timeout` says.
    async fn call_within<Q, A, F, Fut>(
        &self,
        near: Option<&str>,
        timeout: Duration,
        repeat: Repeat,
        request: Q,
        send: F,
    ) -> Result<A, Error>
    where
        Q: Clone,
        F: Fn(Channel, Request<Q>) -> Fut,
        Fut: Future<Output = Result<Response<A>, Status>>,
    {
        let options = self.options();
        let end = Instant::now() + Duration::from_millis(options.retry_timeout_ms);
        let mut backoff = Backoff::new(options);
        // What a later attempt says is no news of an earlier one.
        let mut unknown = false;
        let told = |unknown: bool, failure: Error| {
            if unknown { failure.after_unknown() } else { failure }
        };
        loop {
            let mut last = None;
            for address in self.cache().candidates_near(near) {
                // In a box, since everything that awaits a call would be as large as this.
                let attempt = Box::pin(self.attempt(&address, timeout, request.clone(), &send));
                // A queue's leader may have been asked to wait for messages.
                let answer = if near.is_none() {
                    self.or_silent(&address, attempt).await
                } else {
                    attempt.await
                };
                let failure = match answer {
                    Ok(answer) => {
                        self.shared.trouble.answered();
                        // That a queue's leader answers doesn't make it the first for all else.
                        if near.is_none() {
                            self.cache().prefer(&address);
                        }
                        return Ok(answer);
                    }
                    Err(failure) => failure,
                };
                self.cache().avoid(&address);
                let may = failure.surely_not_done() || repeat == Repeat::Always;
                if !failure.is_retriable() {
                    self.shared.trouble.answered();
                }
                if !(may && failure.is_retriable()) {
                    return Err(told(unknown, failure));
                }
                self.shared.trouble.failed(&failure);
                unknown |= !failure.surely_not_done();
                tracing::debug!(%address, error = %failure, "a call failed; trying on");
                last = Some(failure);
                if Instant::now() >= end {
                    break;
                }
            }
            let last = last.expect("there is at least one bootstrap address");
            let pause = backoff.next(last.retry_after_ms);
            if Instant::now() + pause >= end {
                return Err(told(unknown, last));
            }
            tokio::time::sleep(pause).await;
        }
    }

    async fn attempt<Q, A, F, Fut>(
        &self,
        address: &Arc<str>,
        timeout: Duration,
        request: Q,
        send: &F,
    ) -> Result<A, Error>
    where
        F: Fn(Channel, Request<Q>) -> Fut,
        Fut: Future<Output = Result<Response<A>, Status>>,
    {
        let channel = self.pool().get(address).await?;
        let mut request = Request::new(request);
        request.set_timeout(timeout);
        let failure = match tokio::time::timeout(timeout, send(channel, request)).await {
            Ok(Ok(answer)) => return Ok(answer.into_inner()),
            Ok(Err(status)) => Error::from_status(&status, address),
            Err(_) => {
                let ms = timeout.as_millis();
                let message = format!("{address} did not answer within {ms} ms");
                Error::new(v1::ErrorKind::Unknown, message)
            }
        };
        if failure.kind == v1::ErrorKind::Unknown && failure.code == 0 {
            self.pool().discard(address);
        }
        Err(failure)
    }

    /// Waits, and notes a node that is silent meanwhile.
    async fn or_silent<T>(&self, address: &str, answer: impl Future<Output = T>) -> T {
        tokio::pin!(answer);
        if let Ok(answer) = tokio::time::timeout(SILENT, &mut answer).await {
            return answer;
        }
        let message = format!("{address} has not answered for {} s", SILENT.as_secs());
        self.shared.trouble.silent(&Error::new(v1::ErrorKind::Unavailable, message));
        answer.await
    }
}
