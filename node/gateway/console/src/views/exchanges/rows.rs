//! Exchanges and destinations, as several routes return or accept them.

use kontiki_broker::exchanges::{BindingTarget, Description};
use serde::{Deserialize, Serialize};

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "Exchange"))]
pub(super) struct ExchangeRow {
    name: String,
    kind: String,
    alternate: Option<String>,
    /// Options such as `internal`.
    options: Vec<&'static str>,
    /// The number of all bindings from this exchange.
    bindings: u64,
}

impl ExchangeRow {
    pub(super) fn of(description: &Description) -> Self {
        let exchange = &description.exchange;
        let options = [
            exchange.internal.then_some("internal"),
            exchange.auto_delete.then_some("auto-delete"),
            exchange.delayed.then_some("delayed"),
        ];
        Self {
            name: exchange.name.clone(),
            kind: exchange.kind.to_string(),
            alternate: exchange.alternate.clone(),
            options: options.into_iter().flatten().collect(),
            bindings: description.bindings_from,
        }
    }
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(tag = "kind", content = "name", rename_all = "lowercase", deny_unknown_fields)]
pub(super) enum Target {
    Queue(String),
    Topic(String),
    Exchange(String),
}

impl From<BindingTarget> for Target {
    fn from(target: BindingTarget) -> Self {
        match target {
            BindingTarget::Queue(name) => Self::Queue(name),
            BindingTarget::Topic(name) => Self::Topic(name),
            BindingTarget::Exchange(name) => Self::Exchange(name),
        }
    }
}

impl From<Target> for BindingTarget {
    fn from(target: Target) -> Self {
        match target {
            Target::Queue(name) => Self::Queue(name),
            Target::Topic(name) => Self::Topic(name),
            Target::Exchange(name) => Self::Exchange(name),
        }
    }
}
