//! The guarantees of event stores. `log` reconstructs the store's complete log for the checks.

mod conditions;
mod conflicts;
mod feed;
mod finish;
mod log;
mod model;
mod order;
mod page;
mod reads;
mod revisions;
#[cfg(test)]
mod sample;
mod stored_once;
mod subscriptions;
mod units;

pub(super) use self::conditions::EVENTS_CONDITIONS_HELD;
pub(super) use self::conflicts::EVENTS_CONFLICTS_TRUE;
pub(super) use self::feed::EVENTS_FEED_EXACT;
pub(super) use self::finish::EVENTS_FINISH;
pub(super) use self::log::highest_position;
pub(super) use self::model::EVENTS_MODEL_EXACT;
pub(super) use self::order::EVENTS_IN_REAL_TIME_ORDER;
pub(super) use self::reads::EVENTS_READS_LINEARIZABLE;
pub(super) use self::revisions::EVENTS_REVISIONS_DENSE;
pub(super) use self::stored_once::EVENTS_STORED_ONCE;
pub(super) use self::subscriptions::EVENTS_SUBSCRIPTIONS_EXACT;
pub(super) use self::units::EVENTS_UNITS_ATOMIC;
