//! Names the write of a unit of work that an error concerns.

use std::fmt;

use kontiki_events::store_name;

use crate::unit::UnitWrite;

/// The object that a write changes.
#[derive(Debug, Clone)]
pub(super) enum Target {
    Partition(String, u32),
    Queue(String),
    Position,
    Exchange(String),
    Group(String),
    Store(String),
}

/// A write and its target. A merged batch has messages of several writes.
#[derive(Debug, Clone)]
pub(super) struct Subject {
    /// The index of the first write in the unit.
    pub(super) first: usize,
    /// The index of the last write in the unit.
    pub(super) last: usize,
    pub(super) target: Target,
}

impl Subject {
    /// Names the unit's write with index `source`.
    pub(super) fn of(source: usize, write: &UnitWrite) -> Self {
        let target = match write {
            UnitWrite::Produce { topic, partition, .. } => {
                Target::Partition(topic.clone(), *partition)
            }
            UnitWrite::Send { queue, .. } | UnitWrite::Settle { queue, .. } => {
                Target::Queue(queue.clone())
            }
            UnitWrite::Position { .. } => Target::Position,
            UnitWrite::Publish { exchange, .. } => Target::Exchange(exchange.clone()),
            UnitWrite::Offsets { group, .. } => Target::Group(group.clone()),
            UnitWrite::Append { store, .. } => Target::Store(store_name(store).to_owned()),
        };
        Self { first: source, last: source, target }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { first, last, target } = self;
        if first == last {
            write!(f, "write {first} ")?;
        } else {
            write!(f, "writes {first} to {last} ")?;
        }
        match target {
            Target::Partition(name, number) => write!(f, "(topic {name:?}, partition {number})"),
            Target::Queue(name) => write!(f, "(queue {name:?})"),
            Target::Position => f.write_str("(subscription position)"),
            Target::Exchange(name) => write!(f, "(exchange {name:?})"),
            Target::Group(name) => write!(f, "(group {name:?})"),
            Target::Store(name) => write!(f, "(event store {name:?})"),
        }
    }
}
