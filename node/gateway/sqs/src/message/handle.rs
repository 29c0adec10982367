//! SQS receipt handles. Each contains the broker's own receipt for a lease, plus the data needed to
//! return the same errors as SQS.

use std::fmt;

use crate::fault::{Code, Fault, truncated};

/// A parsed receipt handle.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReceiptHandle<'a> {
    pub receipt: &'a str,
    /// The message's offset in its queue.
    pub offset: u64,
    /// The receive time in seconds since the Unix epoch; 0 if not recorded.
    pub received_s: i64,
}

impl<'a> ReceiptHandle<'a> {
    pub(crate) fn parse(text: &'a str) -> Result<Self, Fault> {
        let parsed = text.split_once('.').and_then(|(receipt, rest)| {
            let (offset, received_s) = rest.split_once('.')?;
            Some(Self {
                receipt,
                offset: offset.parse().ok()?,
                received_s: received_s.parse().ok()?,
            })
        });
        parsed.ok_or_else(|| {
            Code::ReceiptHandleIsInvalid.with(format!(
                "The input receipt handle \"{}\" is not a valid receipt handle.",
                truncated(text)
            ))
        })
    }
}

impl fmt::Display for ReceiptHandle<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.receipt, self.offset, self.received_s)
    }
}
