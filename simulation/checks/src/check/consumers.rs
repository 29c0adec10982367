//! The guarantees for connected queue consumers. They hold across leader changes: only an outage
//! of a consumer's own node may end it.

mod presence;
mod single_active;
#[cfg(test)]
mod tests;
mod view;

pub use self::presence::{CONSUMERS_KEPT, CONSUMERS_REMOVED, EXCLUSIVE_CONSUMER_ALONE};
pub use self::single_active::{STANDBY_WAITS, TAKEOVER_IN_ORDER};
