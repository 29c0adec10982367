//! Reads requests from a connection and starts their handlers.

use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::ApiKey;
use kontiki_broker::Kind;
use kontiki_broker::memory::{Memory, Purpose, Share};
use kontiki_gateway::connection::Connection;
use tokio::io::{AsyncReadExt as _, ReadHalf};
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep_until, timeout};

use super::{Begun, Ended};
use crate::api::{self, Call, Order, Row};
use crate::login::{Caller, api_versions};
use crate::{Gateway, decode, retired};

/// Maximum request size before authentication.
const STRANGER_BYTES_MAX: usize = 64 << 10;
/// Delay before closing the connection after a failed authentication. Without it, the client may
/// not read the error.
const REFUSAL_LINGER: Duration = Duration::from_millis(500);
/// Size of the API key, API version and correlation ID.
const HEAD_BYTES: usize = 8;
/// Memory for a request is reserved as its bytes arrive, in steps of this size or more.
const STEP_BYTES: usize = 1 << 20;
/// Maximum number of retries to reserve memory for the rest of a request.
const ROUNDS: usize = 10;
/// Estimated bytes of memory per wire byte of a decoded small request.
const DECODED: usize = 8;

/// The request reader of one connection.
pub(super) struct Requests {
    gateway: Arc<Gateway>,
    reader: ReadHalf<Connection>,
    caller: Caller,
    memory: Arc<Memory>,
    /// Resolves when the latest serial request has completed.
    turn: Option<oneshot::Receiver<()>>,
    /// Reading is paused until this time.
    muted: Option<Instant>,
    /// No further request is read.
    closed: bool,
    /// Notified when the client has closed its side.
    left: Arc<Notify>,
    /// Cloned by each in-flight request, so that the reference count shows whether any exist.
    alive: Arc<()>,
}

/// The fixed-size prefix of every request header.
#[derive(Debug, Clone, Copy)]
struct Head {
    key: i16,
    version: i16,
    correlation_id: i32,
}

impl Head {
    fn of(bytes: &[u8; HEAD_BYTES]) -> Self {
        let [a, b, c, d, e, f, g, h] = *bytes;
        Self {
            key: i16::from_be_bytes([a, b]),
            version: i16::from_be_bytes([c, d]),
            correlation_id: i32::from_be_bytes([e, f, g, h]),
        }
    }
}

impl Requests {
    pub(super) fn new(
        gateway: &Arc<Gateway>,
        reader: ReadHalf<Connection>,
        caller: Caller,
        left: Arc<Notify>,
    ) -> Self {
        let memory = gateway.broker.memory();
        let gateway = Arc::clone(gateway);
        let (turn, muted, closed, alive) = (None, None, false, Arc::default());
        Self { gateway, reader, caller, memory, turn, muted, closed, left, alive }
    }

    /// Reads and starts the next request. Returns `None` if the client has closed its side or
    /// reading has been stopped.
    pub(super) async fn next(&mut self) -> Option<Result<Begun, Ended>> {
        if let Some(until) = self.muted.take() {
            sleep_until(until).await;
        }
        if self.closed {
            return None;
        }
        let next = self.read().await.transpose();
        match &next {
            Some(Ok(_)) => {}
            Some(Err(_)) => self.closed = true,
            None => {
                self.closed = true;
                self.left.notify_one();
            }
        }
        next
    }

    async fn read(&mut self) -> Result<Option<Begun>, Ended> {
        let Some(size) = self.size().await? else { return Ok(None) };
        if self.caller.expects_token() {
            within(size, STRANGER_BYTES_MAX, "SASL")?;
            let (token, _share) = self.body(&[], size, Purpose::Small).await?;
            let answer = self.caller.token(&token).await?;
            return Ok(Some(ready(answer)));
        }
        if size < HEAD_BYTES {
            return Err(Ended(format!("request of {size} bytes is shorter than a request header")));
        }
        let mut head = [0; HEAD_BYTES];
        self.fill(&mut head).await?;
        let Head { key, version, correlation_id } = Head::of(&head);
        let row = api::find(key);
        let row = row.ok_or_else(|| Ended(format!("API key {key} is not supported")))?;
        let (limit, purpose) = self.limit(row)?;
        within(size, limit, &format!("{:?}", row.key))?;
        let (bytes, share) = self.body(&head, size, purpose).await?;
        if let Some(layout) = retired::Layout::of(row.key, version) {
            let why = || Ended(format!("{:?} version {version} is no longer supported", row.key));
            let refusal = ready(layout.refuse(correlation_id, &bytes).ok_or_else(why)?);
            return Ok(Some(Begun { bytes: size, ..refusal }));
        }
        if !(row.versions.0..=row.versions.1).contains(&version) {
            if row.key == ApiKey::ApiVersions {
                let known = api_versions::unsupported(correlation_id);
                return Ok(Some(ready(known.map_err(Ended)?)));
            }
            return Err(unsupported(row, version));
        }
        self.begin(row, version, bytes, share).await.map(Some)
    }

    /// Returns the size limit and memory category of a request. Fails if the API requires
    /// authentication and the client has not authenticated.
    fn limit(&self, row: &Row) -> Result<(usize, Purpose), Ended> {
        let options = &self.gateway.options;
        match (self.caller.is_known(), row.key) {
            (true, ApiKey::Produce) => Ok((options.produce_bytes_max, Purpose::Write)),
            (true, _) => Ok((options.request_bytes_max, Purpose::Small)),
            (false, ApiKey::ApiVersions) => Ok((STRANGER_BYTES_MAX, Purpose::Small)),
            (false, _) if row.begin.is_none() => Ok((STRANGER_BYTES_MAX, Purpose::Small)),
            (false, key) => {
                let why = format!("authentication required for {key:?}");
                Err(Ended(why))
            }
        }
    }

    async fn begin(
        &mut self,
        row: &Row,
        version: i16,
        bytes: Bytes,
        share: Vec<Share>,
    ) -> Result<Begun, Ended> {
        let size = bytes.len();
        let wrong = |why| Ended(format!("failed to decode {:?} version {version}: {why}", row.key));
        let (header, body) =
            decode::header(bytes, row.key.request_header_version(version)).map_err(wrong)?;
        let Some(begin) = row.begin else {
            let answer = self.caller.login(row.key, version, header.correlation_id, &body).await?;
            self.closed = self.caller.is_refused();
            self.muted = self.closed.then(|| Instant::now() + REFUSAL_LINGER);
            return Ok(ready(answer));
        };
        let (session, pause) = self.caller.session()?;
        if !pause.is_zero() {
            self.muted = Some(Instant::now() + pause);
        }
        let call = Call {
            cluster: self.gateway.cluster(&session),
            session,
            options: Arc::clone(&self.gateway.options),
            version,
            client_id: header.client_id,
            from: self.caller.from(),
            throttle_ms: i32::try_from(pause.as_millis()).unwrap_or(i32::MAX),
            correlation_id: header.correlation_id,
        };
        let answer = begin(call, &body).map_err(wrong)?;
        let alive = Arc::clone(&self.alive);
        let turn = (row.order == Order::InTurn).then(|| {
            let (done, next) = oneshot::channel::<()>();
            (self.turn.replace(next), done)
        });
        let answer = async move {
            // Released when the request completes.
            let _kept = (alive, share);
            let Some((before, _done)) = turn else { return answer.await };
            if let Some(before) = before {
                // Resolves when the previous serial request drops its sender.
                let _ = before.await;
            }
            answer.await
        };
        Ok(Begun { bytes: size, answer: Box::pin(answer) })
    }

    /// Reads the size prefix of the next request. Returns `None` if the client has disconnected.
    async fn size(&mut self) -> Result<Option<usize>, Ended> {
        let mut size = [0; 4];
        let mut filled = 0;
        while filled < size.len() {
            match self.some(&mut &mut size[filled..]).await? {
                0 if filled == 0 => return Ok(None),
                0 => return Err(gone()),
                read => filled += read,
            }
        }
        let size = i32::from_be_bytes(size);
        let size =
            usize::try_from(size).map_err(|_| Ended(format!("invalid request size {size}")))?;
        Ok(Some(size))
    }

    async fn fill(&mut self, buffer: &mut [u8]) -> Result<(), Ended> {
        let mut filled = 0;
        while filled < buffer.len() {
            match self.some(&mut &mut buffer[filled..]).await? {
                0 => return Err(gone()),
                read => filled += read,
            }
        }
        Ok(())
    }

    /// Reads at least one byte, or none at EOF. Fails after the idle timeout, unless requests are
    /// in flight.
    async fn some(&mut self, buffer: &mut impl BufMut) -> Result<usize, Ended> {
        let idle = Duration::from_millis(self.gateway.options.idle_ms);
        loop {
            match timeout(idle, self.reader.read_buf(buffer)).await {
                Ok(read) => return read.map_err(|error| Ended(error.to_string())),
                Err(_) if Arc::strong_count(&self.alive) > 1 => {}
                Err(_) => return Err(Ended("idle timeout exceeded (kafka.idle_ms)".to_owned())),
            }
        }
    }

    /// Reads a request of `size` bytes that starts with `head`, reserving memory as bytes arrive.
    async fn body(
        &mut self,
        head: &[u8],
        size: usize,
        purpose: Purpose,
    ) -> Result<(Bytes, Vec<Share>), Ended> {
        let mut body = BytesMut::new();
        let mut shares = Vec::with_capacity(1);
        let mut room = 0;
        loop {
            let more = (size - room).min(room.max(STEP_BYTES));
            shares.push(self.room(more, purpose, room == 0).await?);
            room += more;
            body.reserve(room - body.len());
            if body.is_empty() {
                body.extend_from_slice(head);
            }
            while body.len() < room {
                let left = room - body.len();
                if self.some(&mut (&mut body).limit(left)).await? == 0 {
                    return Err(gone());
                }
            }
            if room == size {
                return Ok((body.freeze(), shares));
            }
        }
    }

    /// Reserves `bytes` of memory. The connection is not read while memory is unavailable.
    async fn room(&self, bytes: usize, purpose: Purpose, first: bool) -> Result<Share, Ended> {
        if purpose == Purpose::Small {
            return Ok(self.memory.hold(bytes * DECODED));
        }
        let mut rounds = 0;
        loop {
            match self.memory.room(bytes, purpose).await {
                Ok(share) => return Ok(share),
                // The first reservation holds no memory yet, so it may wait indefinitely.
                Err(error) if error.kind == Kind::Throttled && (first || rounds < ROUNDS) => {
                    rounds += 1;
                }
                Err(error) => return Err(Ended(error.detail)),
            }
        }
    }
}

/// Wraps a response that is already complete.
fn ready(answer: crate::frame::Outgoing) -> Begun {
    Begun { bytes: 0, answer: Box::pin(async { Ok(Some(answer)) }) }
}

fn gone() -> Ended {
    Ended("client disconnected in the middle of a request".to_owned())
}

fn within(size: usize, limit: usize, what: &str) -> Result<(), Ended> {
    if size <= limit {
        return Ok(());
    }
    Err(Ended(format!(
        "{what} request of {size} bytes exceeds the limit of {limit} bytes (see [kafka] in the \
         configuration)"
    )))
}

fn unsupported(row: &Row, version: i16) -> Ended {
    let (key, (oldest, newest)) = (row.key, row.versions);
    Ended(format!(
        "{key:?} version {version} is not supported (supported versions: {oldest} to {newest})"
    ))
}
