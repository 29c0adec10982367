//! Conversions from the errors of Raft, storage and the batch codec.

use kontiki_raft::{ProposeError, ReadError};
use kontiki_state::codec::Undecodable;
use kontiki_storage::id::ShardId;

use super::{Code, Error, Kind, QuorumShortfall};

/// The retry delay suggested to a client when the disk is full.
const DISK_FULL_RETRY_MS: u32 = 5_000;
/// The retry delay suggested to a client when too many proposals are pending.
const OVERLOADED_RETRY_MS: u32 = 100;
/// The retry delay suggested to a client when a shard has no quorum.
const NO_QUORUM_RETRY_MS: u32 = 500;
/// The retry delay suggested to a client when a shard has halted.
const HALTED_RETRY_MS: u32 = 2_000;

impl Error {
    /// Converts the error of a proposal to `shard`.
    pub fn propose(shard: ShardId, error: &ProposeError) -> Self {
        match error {
            ProposeError::NotLeader { leader } => {
                let leader = leader.map(|replica| replica.node());
                Self::not_leader(&format!("shard {shard}"), leader)
            }
            ProposeError::Overloaded { limit, .. } => {
                Self::throttled("raft.proposals_bytes_max", *limit, OVERLOADED_RETRY_MS)
            }
            ProposeError::DiskFull { .. } | ProposeError::FollowersFull { .. } => {
                let detail = format!("{error}: delete records or topics, or add disk space");
                let error = Self::new(Kind::Unavailable, Code::DISK_FULL, detail);
                Self { retry_after_ms: DISK_FULL_RETRY_MS, ..error }
            }
            ProposeError::TooLarge { .. } => {
                Self::new(Kind::Invalid, Code::BATCH_TOO_LARGE, error.to_string())
            }
            ProposeError::Expired => Self::expired(shard),
            ProposeError::Stalled => {
                let detail = format!(
                    "shard {shard} did not commit earlier writes in time, and dropped this one; \
                     the write was not applied: retry, and run `kontiki cluster health` if this \
                     persists"
                );
                let error = Self::new(Kind::Unavailable, Code::SHARD_STALLED, detail);
                Self { retry_after_ms: OVERLOADED_RETRY_MS, ..error }
            }
            ProposeError::Stopping => Self::stopping(),
            ProposeError::Unknown => Self::outcome_unknown(&format!("the leader of shard {shard}")),
            ProposeError::Failed { .. } => {
                Self::new(Kind::Unavailable, Code::SHARD_FAILED, error.to_string())
            }
        }
    }

    /// Returns the error for a write that was dropped, because it could not finish in time.
    pub fn expired(shard: ShardId) -> Self {
        let detail = format!(
            "shard {shard} is overloaded, and could not store the write before its timeout; the \
             write was not applied: retry, and reduce the load if this happens often"
        );
        let error = Self::new(Kind::Throttled, Code::THROTTLED, detail);
        Self { retry_after_ms: OVERLOADED_RETRY_MS, ..error }
    }

    /// Converts the error of a read from `shard`.
    pub fn read(shard: ShardId, error: &ReadError) -> Self {
        match error {
            ReadError::NotLeader { leader } => {
                let leader = leader.map(|replica| replica.node());
                Self::not_leader(&format!("shard {shard}"), leader)
            }
            ReadError::NoQuorum => {
                let detail = format!("shard {shard}: {error}; retry when more of its nodes are up");
                Self::new(Kind::Unavailable, Code::NO_LEADER, detail)
            }
            ReadError::Stopped => {
                Self::new(Kind::Unavailable, Code::SHARD_FAILED, format!("shard {shard}: {error}"))
            }
        }
    }
}

impl Error {
    /// Returns the error for a request that was not applied because too few of a shard's nodes are
    /// reachable, or too many of its replicas have halted.
    pub fn no_quorum(shortfall: &QuorumShortfall) -> Self {
        if shortfall.is_halted() {
            let detail = format!(
                "{shortfall}; the request was not applied: run `kontiki cluster health` for advice"
            );
            let error = Self::new(Kind::Unavailable, Code::SHARD_HALTED, detail);
            return Self { retry_after_ms: HALTED_RETRY_MS, ..error };
        }
        let detail = format!(
            "{shortfall}; the request was not applied: start the unreachable nodes or repair the \
             network, then retry; if their disks are permanently lost, keep the remaining data \
             directories and see `kontiki recover --help`"
        );
        let error = Self::new(Kind::Unavailable, Code::NO_QUORUM, detail);
        Self { retry_after_ms: NO_QUORUM_RETRY_MS, ..error }
    }
}

impl From<kontiki_storage::Error> for Error {
    fn from(error: kontiki_storage::Error) -> Self {
        let code = if error.is_corrupt() { Code::CORRUPT } else { Code::STORAGE };
        Self::new(Kind::Internal, code, format!("{error}; no incorrect data was returned"))
    }
}

impl From<kontiki_records::Error> for Error {
    fn from(error: kontiki_records::Error) -> Self {
        let code = if error.is_too_large() {
            Code::BATCH_TOO_LARGE
        } else if error.is_corruption() {
            Code::CORRUPT_BATCH
        } else {
            Code::INVALID_BATCH
        };
        Self::new(Kind::Invalid, code, format!("record batch: {error}"))
    }
}

impl From<Undecodable> for Error {
    fn from(error: Undecodable) -> Self {
        Self::internal(format!(
            "failed to decode a message from another node: {error}; run the same release on all \
             nodes"
        ))
    }
}
