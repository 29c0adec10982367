//! The share group APIs (KIP-932), one file per API. `session` advances share sessions.
//!
//! Any node serves any partition, so records that a member holds can still be acknowledged after
//! the partition's leader has changed.

mod acknowledge;
mod describe;
mod fetch;
mod heartbeat;
mod offsets;
mod session;

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use kontiki_broker::{Code, Error};

use crate::api::ApiEntry;
use crate::groups::{self, text};

/// The share group APIs.
pub(crate) const APIS: &[ApiEntry] = &[
    ApiEntry::of::<heartbeat::ShareGroupHeartbeat>(),
    ApiEntry::of::<describe::ShareGroupDescribe>(),
    ApiEntry::of::<fetch::ShareFetch>(),
    ApiEntry::of::<acknowledge::ShareAcknowledge>(),
    ApiEntry::of::<offsets::DescribeShareGroupOffsets>(),
    ApiEntry::of::<offsets::AlterShareGroupOffsets>(),
    ApiEntry::of::<offsets::DeleteShareGroupOffsets>(),
];

/// An error code with its message.
#[derive(Debug, Clone)]
struct Refusal(ResponseError, String);

impl Refusal {
    fn new(code: ResponseError, reason: impl ToString) -> Self {
        Self(code, reason.to_string())
    }

    fn of_group(error: &Error) -> Self {
        match error.code {
            Code::UNSUPPORTED => Self::new(ResponseError::UnsupportedVersion, error),
            _ => Self::new(groups::error::code(error), error),
        }
    }

    fn fields(self) -> (i16, Option<StrBytes>) {
        (self.0.code(), Some(text(self.1)))
    }
}

/// Returns the `error_code` and `error_message` of a result.
fn error_fields<T>(result: &Result<T, Refusal>) -> (i16, Option<StrBytes>) {
    result.as_ref().err().map_or((0, None), |refusal| refusal.clone().fields())
}
