//! Redrives, which move a queue's messages to other queues at an operator's request: their
//! parameters, progress and stored state.

use bytes::Bytes;
use kontiki_storage::Error;
use kontiki_storage::id::{Offset, ShardId};
use minicbor::{Decode, Encode};

use crate::codec;
use crate::filter::{FILTER_BYTES_MAX, FilterText};
use crate::name::validate_queue_name;
use crate::rejection::Rejection;

const VERSION: u8 = 1;

/// Limits of redrives.
pub mod limits {
    /// Maximum number of headers that one redrive sets, and of headers that it removes.
    pub const HEADERS_MAX: usize = 64;
    /// Maximum total size of header names and values, in bytes.
    pub const HEADER_BYTES_MAX: usize = 16_384;
    /// Number of finished redrives that a queue keeps in its history.
    pub const FINISHED_MAX: usize = 10;
    /// Maximum length of a failure reason, in bytes.
    pub const FAILURE_BYTES_MAX: usize = 1_024;
}

/// The parameters of a redrive.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct RedriveSpec {
    /// The target queue's name; `None` returns each message to its original queue.
    #[n(0)]
    pub target: Option<String>,
    /// Moves only matching messages; `None` moves all.
    #[n(1)]
    pub filter: Option<FilterText>,
    /// Rate limit in messages per second; 0: unlimited.
    #[n(2)]
    pub per_second: u32,
    /// Maximum number of messages to move; 0: unlimited.
    #[n(3)]
    pub max: u64,
    /// Whether to count messages without moving them.
    #[n(4)]
    pub dry_run: bool,
    /// Headers to set on moved messages, replacing those with the same names.
    #[n(5)]
    pub set_headers: Vec<(String, minicbor::bytes::ByteVec)>,
    /// Names of headers to remove from moved messages.
    #[n(6)]
    pub remove_headers: Vec<String>,
    /// Moves only messages below this offset.
    #[n(7)]
    pub before: Option<u64>,
    /// The filter decodes with the schemas that this user may read; `None`: it sees stored bytes.
    #[n(8)]
    pub user: Option<Box<RedriveUser>>,
    /// Whether messages that are not available are selected too. Scheduled ones then move with
    /// their due times, and the others are stranded. Requires the feature level
    /// [`COMPLETE_REDRIVES`](crate::level::FeatureLevel::COMPLETE_REDRIVES).
    #[cbor(n(9), with = "crate::codec::unset", has_nil)]
    pub selects_all: bool,
}

/// The user who started a redrive. It is stored because a redrive outlives its session.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RedriveUser {
    /// The user's name.
    #[n(0)]
    pub name: String,
    /// The user's roles at the start, including those of a token.
    #[n(1)]
    pub roles: Vec<String>,
}

/// The status of a redrive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum RedriveStatus {
    /// The redrive is running.
    #[n(0)]
    Running,
    /// The redrive has examined all messages stored at its start, or reached its message limit.
    #[n(1)]
    Completed,
    /// An operator has canceled the redrive, but it has not stopped yet.
    #[n(2)]
    Cancelling,
    /// The redrive was canceled and has stopped.
    #[n(3)]
    Cancelled,
    /// The redrive stopped with an error.
    #[n(4)]
    Failed,
}

impl RedriveStatus {
    /// Whether the redrive is running or being canceled.
    pub fn is_active(self) -> bool {
        match self {
            Self::Running | Self::Cancelling => true,
            Self::Completed | Self::Cancelled | Self::Failed => false,
        }
    }
}

/// The progress counters of a redrive.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub struct RedriveProgress {
    /// Number of messages examined.
    #[n(0)]
    pub examined: u64,
    /// Number of messages that the redrive has selected for moving. In a dry run, they are only
    /// counted.
    #[n(1)]
    pub moved: u64,
    /// Number of selected messages that stay in the queue, because they are leased, held or expired
    /// RPC requests, or have no target that accepts them.
    #[n(2)]
    pub stranded: u64,
    /// Number of messages for which the filter could not be evaluated.
    #[n(3)]
    pub filter_errors: u64,
}

/// One step of a redrive (a bulk move of messages to other queues): the offsets that it examined
/// and the messages to move.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RedriveStep {
    /// The number that identifies the redrive within its queue.
    #[n(0)]
    pub redrive: u64,
    /// The offset at which this step starts. It must be the redrive's current position.
    #[cbor(n(1), with = "crate::codec::id")]
    pub from: Offset,
    /// The offset at which the redrive continues after this step; greater than `from`.
    #[cbor(n(2), with = "crate::codec::id")]
    pub to: Offset,
    /// The message counts of this step, to add to the redrive's progress. `moved` is used only in a
    /// dry run.
    #[n(3)]
    pub counted: RedriveProgress,
    /// The messages that this step moves, grouped by target queue.
    #[n(4)]
    pub moves: Vec<RedriveMove>,
    /// The reason why the redrive failed. If set, the rest of the step is ignored.
    #[n(5)]
    pub failure: Option<String>,
}

/// Messages that a redrive moves to one target queue. Any that are no longer available or scheduled
/// by then are skipped.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RedriveMove {
    /// The target queue's name.
    #[n(0)]
    pub target: String,
    /// The messages' offsets.
    #[cbor(n(1), with = "crate::codec::id")]
    pub offsets: Vec<Offset>,
}

/// The stored state of a redrive.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RedriveTask {
    /// The parameters that the redrive was started with.
    #[n(0)]
    pub spec: RedriveSpec,
    /// The redrive's status.
    #[n(1)]
    pub status: RedriveStatus,
    /// The redrive has processed all messages below this offset.
    #[cbor(n(2), with = "crate::codec::id")]
    pub position: Offset,
    /// The log end offset when the redrive started. Later messages are not moved.
    #[cbor(n(3), with = "crate::codec::id")]
    pub end: Offset,
    /// The redrive's progress counters.
    #[n(4)]
    pub progress: RedriveProgress,
    /// Start time, in milliseconds since 1970.
    #[n(5)]
    pub started_ms: i64,
    /// Time of the last change, in milliseconds since 1970.
    #[n(6)]
    pub changed_ms: i64,
    /// The rate limit delays the redrive's next step until this time, in milliseconds since 1970.
    #[n(7)]
    pub not_before_ms: i64,
    /// Messages that leave the queue get consecutive sequence numbers. Those of this redrive's
    /// messages are all below this value.
    #[n(8)]
    pub outbox_end: u64,
    /// The reason why the redrive failed.
    #[n(9)]
    pub failure: Option<String>,
    /// Number of messages that the redrive had to examine when it started, if recorded.
    #[n(10)]
    pub total: Option<u64>,
    /// The part of `progress.moved` that has not reached its target. The redrive stays active until
    /// this is 0, unless it fails. `None` if it started below feature level 9.
    #[n(11)]
    pub in_transfer: Option<u64>,
    /// Whether the queue had [kept](super::Kept) messages when the redrive started.
    #[cbor(n(13), with = "crate::codec::unset", has_nil)]
    pub has_kept: bool,
}

impl RedriveSpec {
    /// Whether the redrive sets or removes headers.
    pub fn edits_headers(&self) -> bool {
        !self.set_headers.is_empty() || !self.remove_headers.is_empty()
    }

    pub(super) fn validate(&self) -> Result<(), Rejection> {
        let Self { target, filter, set_headers, remove_headers, .. } = self;
        if let Some(target) = target {
            validate_queue_name(target)?;
        }
        let at_most = |field: &str, count: usize, limit: usize| {
            let expected = format!("at most {limit}");
            if count <= limit { Ok(()) } else { Err(Rejection::invalid(field, count, &expected)) }
        };
        let text = filter.as_ref().map_or(0, |filter| filter.text.len());
        at_most("the filter size in bytes", text, FILTER_BYTES_MAX)?;
        at_most("the number of headers to set", set_headers.len(), limits::HEADERS_MAX)?;
        at_most("the number of headers to remove", remove_headers.len(), limits::HEADERS_MAX)?;
        let set = set_headers.iter().map(|(name, value)| name.len() + value.len());
        let bytes = set.chain(remove_headers.iter().map(String::len)).sum();
        at_most("the total header size in bytes", bytes, limits::HEADER_BYTES_MAX)
    }
}

impl RedriveTask {
    /// Whether some of the redrive's messages have not reached their target.
    pub fn has_transfers(&self) -> bool {
        self.in_transfer.is_some_and(|count| count > 0)
    }

    /// Whether the redrive may select further messages.
    pub fn is_selecting(&self) -> bool {
        self.status == RedriveStatus::Running && self.position < self.end
    }

    /// Ends an active redrive if it has nothing left to select or to wait for.
    pub(super) fn finish_if_done(&mut self) {
        if !self.is_selecting() && !self.has_transfers() {
            let is_cancelled = self.status == RedriveStatus::Cancelling;
            self.status =
                if is_cancelled { RedriveStatus::Cancelled } else { RedriveStatus::Completed };
        }
    }

    pub(super) fn encode(&self) -> Bytes {
        codec::encode(VERSION, self)
    }

    pub(super) fn decode(shard: ShardId, row: &[u8]) -> Result<Self, Error> {
        codec::decode(VERSION, row)
            .map_err(|error| Error::corrupt_row(shard, "redrive", error.to_string()))
    }
}
