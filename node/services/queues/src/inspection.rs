//! Searches, summarizes and deletes the messages of a queue for operators, typically dead letters.
//!
//! A scan or summary reads pages from the queue's leader as a peek does, and evaluates them on the
//! node that received the request. It leases nothing, and keeps no state between calls: each call
//! does a bounded amount of work and returns the offset at which the next one continues.
//!
//! | module | purpose |
//! |---|---|
//! | `scanner` | the bounded, filtered iteration over a queue |
//! | `scan` | returns the matching messages |
//! | `summary` | counts them by dead-letter reason and origin |
//! | `delete` | deletes messages by their ids |

mod delete;
mod scan;
mod scanner;
mod summary;

pub use self::delete::{IDS_MAX, delete};
pub use self::scan::{ScanPage, scan};
pub use self::scanner::QueueScan;
pub use self::summary::{GROUPS_MAX, SummaryPage, disable_filter, summarize};
