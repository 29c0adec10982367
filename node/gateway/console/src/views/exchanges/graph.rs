//! One exchange, with the exchanges and bindings around it.

use kontiki_broker::access::Kind;
use kontiki_broker::exchanges::{Argument, BindingTarget, Exchange, PatternSyntax};
use kontiki_broker::topology::Edge;
use kontiki_broker::{Error, Operation};
use kontiki_definitions::Owned;
use serde::{Deserialize, Serialize};

use super::rows::{ExchangeRow, Target};
use crate::request::{ViewRequest, json};

/// The arguments of one binding can have 256 KiB, and its filter 8 KiB.
const TEXT_CHARS_MAX: usize = 500;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Params {
    #[serde(default)]
    name: String,
    #[serde(default)]
    search: String,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "Graph"))]
pub(in crate::views) struct GraphView {
    owner: Option<String>,
    exchanges: Vec<ExchangeRow>,
    bindings: Vec<BindingRow>,
    has_more_sources: bool,
    is_search_incomplete: bool,
    can: Permissions,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "ExchangePermissions"))]
struct Permissions {
    bind: bool,
    publish: bool,
    delete: bool,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "Binding"))]
struct BindingRow {
    id: String,
    source: String,
    to: Target,
    key: String,
    is_nats: bool,
    arguments: String,
    filter: Option<String>,
    is_suspended: bool,
    can_unbind: bool,
    owner: Option<String>,
}

pub(super) async fn view(request: &ViewRequest<'_>) -> Result<String, Error> {
    let Params { name, search } = request.params()?;
    let graph = request.session.exchange_graph(&name, search.trim()).await?;
    let may = |operation| request.session.can(operation, &name);
    json(&GraphView {
        owner: Owned::Exchange(&name).owner(request.session),
        exchanges: graph.exchanges.values().map(ExchangeRow::of).collect(),
        bindings: graph.edges.into_iter().map(|edge| row(request, edge)).collect(),
        has_more_sources: graph.has_more_sources,
        is_search_incomplete: graph.is_search_incomplete,
        can: Permissions {
            bind: may(Operation::Bind),
            publish: may(Operation::Publish),
            delete: may(Operation::DeleteExchange) && Exchange::built_in(&name).is_none(),
        },
    })
}

fn row(request: &ViewRequest<'_>, edge: Edge) -> BindingRow {
    let owner = Owned::Binding(&edge).owner(request.session);
    let Edge { binding, to, is_suspended } = edge;
    let route = &binding.route;
    let (kind, name) = match &to {
        BindingTarget::Queue(name) => (Kind::Queue, name),
        BindingTarget::Topic(name) => (Kind::Topic, name),
        BindingTarget::Exchange(name) => (Kind::Exchange, name),
    };
    let can_unbind = request.session.can_unbind(&route.source, kind, name);
    let arguments: Vec<String> = route.arguments.iter().map(argument).collect();
    BindingRow {
        id: binding.id.0.to_string(),
        source: route.source.clone(),
        to: to.into(),
        key: route.key.clone(),
        is_nats: route.syntax == PatternSyntax::Nats,
        arguments: shorten(&arguments.join(", ")),
        filter: binding.filter.as_ref().map(|filter| shorten(&filter.text)),
        is_suspended,
        can_unbind,
        owner,
    }
}

fn argument(Argument { name, value }: &Argument) -> String {
    match value {
        Some(value) => {
            let shown = &value[..value.len().min(4 * TEXT_CHARS_MAX)];
            format!("{name}={}", String::from_utf8_lossy(shown))
        }
        None => name.clone(),
    }
}

fn shorten(text: &str) -> String {
    match text.char_indices().nth(TEXT_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
