//! Descriptions of the settings, derived from their `settings!` tables.

use kontiki_broker::access::IssuerOptions;
use kontiki_storage::settings::{Setting, Settings, quantity, to_u64};
use toml::{Table, Value};

use super::{Config, ListenOptions};

/// A section of the configuration.
#[derive(Debug, Clone, Copy)]
pub struct Section {
    /// Full name, such as `raft.compaction`.
    pub name: &'static str,
    /// The settings in declaration order, including nested sections.
    pub settings: &'static [Setting],
    defaults: fn() -> Table,
}

/// The section at a path of [`Config`]. The path determines its struct.
macro_rules! section {
    ($first:ident $(.$rest:ident)*) => {
        Section::at(concat!(stringify!($first) $(, ".", stringify!($rest))*), |config| {
            &config.$first$(.$rest)*
        })
    };
}

/// All sections, in the order in which they are printed.
pub const SECTIONS: &[Section] = &[
    section!(node),
    Section::of::<ListenOptions>("listen.NAME"),
    section!(server),
    section!(server.client),
    section!(server.peer),
    section!(server.http),
    section!(server.dial),
    section!(tls),
    section!(access),
    Section::of::<IssuerOptions>("access.issuers.NAME"),
    section!(cluster),
    section!(broker),
    section!(broker.produce),
    section!(broker.fetch),
    section!(broker.route),
    section!(broker.timers),
    section!(broker.compaction),
    section!(broker.subscribe),
    section!(broker.requests),
    section!(broker.queues),
    section!(broker.groups),
    section!(broker.topics),
    section!(broker.transactions),
    section!(broker.memory),
    section!(raft),
    section!(raft.compaction),
    section!(storage),
    section!(segments),
    section!(grpc),
    section!(kafka),
    section!(sqs),
    section!(amqp),
    section!(management),
    section!(kurrentdb),
    section!(console),
    section!(telemetry),
];

impl Section {
    const fn of<T: Settings>(name: &'static str) -> Self {
        Self { name, settings: T::ALL, defaults: defaults::<T> }
    }

    const fn at<T: Settings>(name: &'static str, _path: fn(&Config) -> &T) -> Self {
        Self::of::<T>(name)
    }

    /// Returns the description of one of the settings, with its range and default filled in.
    pub fn describe(&self, setting: &Setting) -> String {
        let name = setting.name;
        let mut text = setting.description.to_owned();
        if let Some(range) = &setting.range {
            text = text.replace("{min}", &quantity(name, *range.start()));
            text = text.replace("{max}", &quantity(name, *range.end()));
        }
        let default = match (self.defaults)().remove(name) {
            Some(Value::Integer(number)) => quantity(name, to_u64(number)),
            Some(Value::String(string)) => string,
            Some(value) => value.to_string(),
            None => return text,
        };
        text.replace("{default}", &default)
    }
}

fn defaults<T: Settings>() -> Table {
    Table::try_from(T::default()).expect("the configuration serializes to TOML")
}
