//! Reads requests from a connection and starts their handlers.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::FutureExt as _;
use kafka_protocol::messages::ApiKey;
use kontiki_broker::access::Traffic;
use kontiki_broker::memory::{Memory, Purpose, Share};
use kontiki_broker::{Kind, Session};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader, ReadHalf};
use tokio::sync::Notify;
use tokio::task::unconstrained;
use tokio::time::{Instant, sleep_until, timeout};

use super::backlog::{SocketBacklog, WAIT_MIN};
use super::state::ConnectionState;
use super::{CloseReason, InFlightRequest, Socket};
use crate::api::{ApiEntry, RequestContext};
use crate::login::{Caller, api_versions};
use crate::{Gateway, decode, retired, table};

/// Maximum request size before authentication.
const UNAUTHENTICATED_BYTES_MAX: usize = 64 << 10;
/// Delay before closing the connection after a failed authentication. Without it, the client may
/// not read the error.
const AUTH_FAILURE_LINGER: Duration = Duration::from_millis(500);
/// Size of the API key, API version and correlation ID.
const HEADER_PREFIX_BYTES: usize = 8;
/// Size of the read buffer, with which a small request takes one system call. The rest of a larger
/// request is read directly.
const BUFFER_BYTES: usize = 4 << 10;
/// Memory for a request is reserved as its bytes arrive, in steps of this size or more.
const STEP_BYTES: usize = 1 << 20;
/// Maximum number of retries to reserve memory for the rest of a request.
const RESERVE_RETRIES_MAX: usize = 10;
/// Estimated bytes of memory per wire byte of a decoded small request.
const DECODED_SIZE_FACTOR: usize = 8;

/// The request reader of one connection.
pub(super) struct RequestReader {
    gateway: Arc<Gateway>,
    reader: BufReader<ReadHalf<Box<dyn Socket>>>,
    caller: Caller,
    pub(super) state: Arc<ConnectionState>,
    memory: Arc<Memory>,
    /// If the last request can be pipelined: its API, and the count of resubmissions at its start.
    pipelined: Option<(ApiKey, u64)>,
    /// Reading is paused until this time.
    muted_until: Option<Instant>,
    /// When the last request was started.
    read_at: Instant,
    backlog: SocketBacklog,
    /// No further request is read.
    closed: bool,
    /// Notified when the client has closed its side.
    client_closed: Arc<Notify>,
}

/// The fixed-size prefix of every request header.
#[derive(Debug, Clone, Copy)]
struct HeaderPrefix {
    key: i16,
    version: i16,
    correlation_id: i32,
}

impl HeaderPrefix {
    fn of(bytes: &[u8; HEADER_PREFIX_BYTES]) -> Self {
        let [a, b, c, d, e, f, g, h] = *bytes;
        Self {
            key: i16::from_be_bytes([a, b]),
            version: i16::from_be_bytes([c, d]),
            correlation_id: i32::from_be_bytes([e, f, g, h]),
        }
    }
}

impl RequestReader {
    pub(super) fn new(
        gateway: &Arc<Gateway>,
        reader: ReadHalf<Box<dyn Socket>>,
        caller: Caller,
        client_closed: Arc<Notify>,
    ) -> Self {
        let memory = gateway.broker.memory();
        let state = Arc::new(ConnectionState::new(gateway));
        let gateway = Arc::clone(gateway);
        let (pipelined, muted_until, closed) = (None, None, false);
        Self {
            gateway,
            reader: BufReader::with_capacity(BUFFER_BYTES, reader),
            caller,
            state,
            memory,
            pipelined,
            muted_until,
            read_at: Instant::now(),
            backlog: SocketBacklog::default(),
            closed,
            client_closed,
        }
    }

    /// Reads and starts the next request. Returns `None` if the client has closed its side or
    /// reading has been stopped.
    pub(super) async fn next(&mut self) -> Option<Result<InFlightRequest, CloseReason>> {
        let is_congested = self.gateway.broker.is_congested();
        let paused = if is_congested { self.read_at.elapsed() } else { Duration::ZERO };
        if let Some(until) = self.muted_until.take() {
            sleep_until(until).await;
        }
        if self.closed {
            return None;
        }
        self.state.wait_until_resumed().await;
        let next = self.read(paused).await.transpose();
        self.read_at = Instant::now();
        match &next {
            Some(Ok(_)) => {}
            Some(Err(_)) => self.closed = true,
            None => {
                self.closed = true;
                self.client_closed.notify_one();
            }
        }
        next
    }

    async fn read(&mut self, paused: Duration) -> Result<Option<InFlightRequest>, CloseReason> {
        // If the pause has left no request waiting, the client has waited for its response.
        let was_empty =
            paused >= WAIT_MIN && unconstrained(self.reader.fill_buf()).now_or_never().is_none();
        let ready_at = Instant::now();
        let Some(size) = self.read_size().await? else { return Ok(None) };
        let now = Instant::now();
        self.backlog.on_request(paused, was_empty || now - ready_at >= WAIT_MIN, now);
        if self.caller.expects_token() {
            check_size(size, UNAUTHENTICATED_BYTES_MAX, "SASL")?;
            let (token, _share) = self.read_body(&[], size, Purpose::Small).await?;
            let response = self.caller.token(&token).await?;
            return Ok(Some(ready(response)));
        }
        if size < HEADER_PREFIX_BYTES {
            return Err(CloseReason(format!(
                "request of {size} bytes is shorter than a request header"
            )));
        }
        let mut head = [0; HEADER_PREFIX_BYTES];
        self.read_exact(&mut head).await?;
        let HeaderPrefix { key, version, correlation_id } = HeaderPrefix::of(&head);
        let row = table::find(key);
        let row = row.ok_or_else(|| CloseReason(format!("API key {key} is not supported")))?;
        let (limit, purpose) = self.limit(row)?;
        check_size(size, limit, &format!("{:?}", row.key))?;
        // Wait before the body is read, so that a waiting request holds no memory.
        self.wait_for_turn(row.key).await;
        let (bytes, share) = self.read_body(&head, size, purpose).await?;
        if let Some(layout) = retired::Layout::of(row.key, version) {
            let reason =
                || CloseReason(format!("{:?} version {version} is no longer supported", row.key));
            let rejection = ready(layout.reject(correlation_id, &bytes).ok_or_else(reason)?);
            return Ok(Some(InFlightRequest { bytes: size, ..rejection }));
        }
        if !(row.versions.0..=row.versions.1).contains(&version) {
            if row.key == ApiKey::ApiVersions {
                let known = api_versions::unsupported(correlation_id);
                return Ok(Some(ready(known.map_err(CloseReason)?)));
            }
            return Err(unsupported(row, version));
        }
        self.start_request(row, version, bytes, share).await.map(Some)
    }

    /// Waits until a request can start without overtaking an earlier one. A `Produce` or
    /// `OffsetCommit` fixes its order when it starts, so the next of its kind need not wait for it.
    async fn wait_for_turn(&mut self, key: ApiKey) {
        let state = &self.state;
        let can_pipeline = matches!(key, ApiKey::Produce | ApiKey::OffsetCommit);
        let current = || can_pipeline.then(|| (key, state.resubmissions.load(Ordering::Relaxed)));
        // After a resubmission, a new batch would arrive before those that are still to be
        // resubmitted, and would have to be resubmitted too.
        // A refusal must reach the client at once, so that it stops sending.
        if self.pipelined.is_none() || self.pipelined != current() || self.backlog.is_overdue() {
            state.order.wait_until_idle().await;
            self.pipelined = current();
        }
    }

    /// Returns the size limit and memory category of a request. Fails if the API requires
    /// authentication and the client has not authenticated.
    fn limit(&self, row: &ApiEntry) -> Result<(usize, Purpose), CloseReason> {
        let options = &self.gateway.options;
        match (self.caller.is_authenticated(), row.key) {
            (true, ApiKey::Produce) => Ok((options.produce_bytes_max, Purpose::Write)),
            (true, _) => Ok((options.request_bytes_max, Purpose::Small)),
            (false, ApiKey::ApiVersions) => Ok((UNAUTHENTICATED_BYTES_MAX, Purpose::Small)),
            (false, _) if row.dispatch.is_none() => Ok((UNAUTHENTICATED_BYTES_MAX, Purpose::Small)),
            (false, key) => Err(self.caller.refuse(key)),
        }
    }

    async fn start_request(
        &mut self,
        row: &ApiEntry,
        version: i16,
        bytes: Bytes,
        share: Share,
    ) -> Result<InFlightRequest, CloseReason> {
        let size = bytes.len();
        let decode_error = |reason| {
            CloseReason(format!("failed to decode {:?} version {version}: {reason}", row.key))
        };
        let (header, body) =
            decode::header(bytes, row.key.request_header_version(version)).map_err(decode_error)?;
        self.caller.set_client_id(header.client_id.as_deref());
        let Some(begin) = row.dispatch else {
            let response =
                self.caller.login(row.key, version, header.correlation_id, &body).await?;
            self.closed = self.caller.has_failed();
            self.muted_until = self.closed.then(|| Instant::now() + AUTH_FAILURE_LINGER);
            return Ok(ready(response));
        };
        let (session, throttle) = self.caller.session()?;
        let client_id = header.client_id.as_deref().unwrap_or_default();
        let throttle = throttle.max(quota_delay(&session, row.key, client_id, size));
        if !throttle.is_zero() {
            self.muted_until = Some(Instant::now() + throttle);
        }
        let running = self.state.order.start();
        let call = RequestContext {
            cluster: self.gateway.cluster(&session).current(&session),
            session,
            options: Arc::clone(&self.gateway.options),
            connection: Arc::clone(&self.state),
            number: running.number,
            is_overdue: self.backlog.is_overdue(),
            version,
            client_id: header.client_id,
            peer_address: self.caller.peer_address(),
            throttle_ms: i32::try_from(throttle.as_millis()).unwrap_or(i32::MAX),
            correlation_id: header.correlation_id,
        };
        let response = begin(call, &body).map_err(decode_error)?;
        let response = async move {
            // Keep the request counted as running, and its memory reserved, until it completes.
            let _guards = (running, share);
            response.await
        };
        // A quick refusal must not widen the window. An overdue request runs alone anyway.
        let bytes = if self.backlog.is_overdue() { 0 } else { size };
        Ok(InFlightRequest { bytes, response: Box::pin(response) })
    }

    /// Reads the size prefix of the next request. Returns `None` if the client has disconnected.
    async fn read_size(&mut self) -> Result<Option<usize>, CloseReason> {
        let mut size = [0; 4];
        let mut filled = 0;
        while filled < size.len() {
            match self.read_some(&mut &mut size[filled..]).await? {
                0 if filled == 0 => return Ok(None),
                0 => return Err(unexpected_eof()),
                read => filled += read,
            }
        }
        let size = i32::from_be_bytes(size);
        let size = usize::try_from(size)
            .map_err(|_| CloseReason(format!("invalid request size {size}")))?;
        Ok(Some(size))
    }

    async fn read_exact(&mut self, buffer: &mut [u8]) -> Result<(), CloseReason> {
        let mut filled = 0;
        while filled < buffer.len() {
            match self.read_some(&mut &mut buffer[filled..]).await? {
                0 => return Err(unexpected_eof()),
                read => filled += read,
            }
        }
        Ok(())
    }

    /// Reads at least one byte, or none at EOF. Fails after the idle timeout, unless requests are
    /// in flight.
    async fn read_some(&mut self, buffer: &mut impl BufMut) -> Result<usize, CloseReason> {
        let idle = Duration::from_millis(self.gateway.options.idle_ms);
        loop {
            self.state.is_reading.store(true, Ordering::Relaxed);
            let read = timeout(idle, self.reader.read_buf(buffer)).await;
            self.state.is_reading.store(false, Ordering::Relaxed);
            self.state.has_read.store(true, Ordering::Relaxed);
            match read {
                Ok(read) => return read.map_err(|error| CloseReason(error.to_string())),
                Err(_) if !self.state.order.is_idle() => {}
                Err(_) => {
                    return Err(CloseReason("idle timeout exceeded (kafka.idle_ms)".to_owned()));
                }
            }
        }
    }

    /// Reads a request of `size` bytes that starts with `head`, reserving memory as bytes arrive.
    async fn read_body(
        &mut self,
        head: &[u8],
        size: usize,
        purpose: Purpose,
    ) -> Result<(Bytes, Share), CloseReason> {
        let mut body = BytesMut::new();
        let mut share = self.memory.force_reserve(0);
        let mut reserved = 0;
        loop {
            let more = (size - reserved).min(reserved.max(STEP_BYTES));
            reserve(&mut share, more, purpose).await?;
            reserved += more;
            body.reserve(reserved - body.len());
            if body.is_empty() {
                body.extend_from_slice(head);
            }
            while body.len() < reserved {
                let left = reserved - body.len();
                if self.read_some(&mut (&mut body).limit(left)).await? == 0 {
                    return Err(unexpected_eof());
                }
            }
            if reserved == size {
                return Ok((body.freeze(), share));
            }
        }
    }
}

/// Reserves memory for `bytes` more of a request. The connection is not read while memory is
/// unavailable.
async fn reserve(share: &mut Share, bytes: usize, purpose: Purpose) -> Result<(), CloseReason> {
    let bytes = if purpose == Purpose::Small { bytes * DECODED_SIZE_FACTOR } else { bytes };
    let (is_first, mut retries) = (share.bytes() == 0, 0);
    loop {
        match share.grow_or_wait(bytes, purpose).await {
            Ok(()) => return Ok(()),
            // Retry a request's first memory reservation without limit: it holds no memory yet,
            // so it blocks no one.
            Err(error)
                if error.kind == Kind::Throttled && (is_first || retries < RESERVE_RETRIES_MAX) =>
            {
                retries += 1;
            }
            Err(error) => return Err(CloseReason(error.detail)),
        }
    }
}

/// Wraps a response that is already complete.
fn ready(response: crate::frame::EncodedResponse) -> InFlightRequest {
    InFlightRequest { bytes: 0, response: Box::pin(async { Ok(Some(response)) }) }
}

fn unexpected_eof() -> CloseReason {
    CloseReason("client disconnected in the middle of a request".to_owned())
}

/// Charges a request of `size` bytes to the client quotas. Returns how long the client must pause.
fn quota_delay(session: &Session, key: ApiKey, client_id: &str, size: usize) -> Duration {
    // A fetch is charged when its response is known.
    let (traffic, bytes) = if key == ApiKey::Produce {
        (Traffic::Produce, size)
    } else if key == ApiKey::Fetch {
        (Traffic::Fetch, 0)
    } else {
        return Duration::ZERO;
    };
    session.rate_limit(client_id, traffic).map_or(Duration::ZERO, |limit| limit.charge(bytes))
}

fn check_size(size: usize, limit: usize, what: &str) -> Result<(), CloseReason> {
    if size <= limit {
        return Ok(());
    }
    Err(CloseReason(format!(
        "{what} request of {size} bytes exceeds the limit of {limit} bytes (see [kafka] in the \
         configuration)"
    )))
}

fn unsupported(row: &ApiEntry, version: i16) -> CloseReason {
    let (key, (oldest, newest)) = (row.key, row.versions);
    CloseReason(format!(
        "{key:?} version {version} is not supported (supported versions: {oldest} to {newest})"
    ))
}
