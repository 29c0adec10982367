//! Views: the JSON data of each page, and its actions. Ages are computed here, in seconds, so that
//! the browser's clock does not matter. Unknown values are null, never 0.
//!
//! The test in `typescript` generates the pages' types from the structs that derive `ts_rs::TS`.

mod access;
mod attention;
mod backups;
mod connections;
mod deadline;
mod events;
mod exchanges;
mod forms;
mod groups;
mod health;
mod history;
mod messages;
mod overview;
mod queue;
mod queues;
mod schemas;
mod session;
mod shards;
mod subscriptions;
mod topic;
mod topics;
mod transactions;
#[cfg(test)]
mod typescript;

use kontiki_broker::Error;
use kontiki_broker::activity::{Throughput, VisibleActivity};
use kontiki_broker::cluster::{ClusterDescription, Severity};
use serde::Serialize;

use self::backups::Role;
use self::health::Health;
use crate::list::{ListPage, ListQuery};
use crate::request::{Route, ViewRequest, json};

/// Returns all routes of the API.
pub(crate) fn routes() -> impl Iterator<Item = &'static Route> {
    const AREAS: &[&[Route]] = &[
        access::ROUTES,
        backups::ROUTES,
        connections::ROUTES,
        events::ROUTES,
        exchanges::ROUTES,
        forms::ROUTES,
        groups::ROUTES,
        history::ROUTES,
        messages::ROUTES,
        overview::ROUTES,
        queue::ROUTES,
        queues::ROUTES,
        schemas::ROUTES,
        session::ROUTES,
        shards::ROUTES,
        subscriptions::ROUTES,
        topic::ROUTES,
        topics::ROUTES,
        transactions::ROUTES,
    ];
    AREAS.iter().copied().flatten()
}

/// The data of one console page, plus the fields that every response has.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct ViewResponse<T> {
    node: u32,
    /// The cluster's health; null if the user may not describe the cluster.
    health: Option<Health>,
    /// Null for an ordinary cluster, and if the user may not describe the cluster.
    role: Option<Role>,
    #[serde(flatten)]
    view: T,
}

impl ViewRequest<'_> {
    fn render<T: Serialize>(
        &self,
        cluster: Option<&ClusterDescription>,
        view: T,
    ) -> Result<String, Error> {
        let role = cluster.and_then(|cluster| Role::of(cluster, self.session));
        let health = cluster.map(|cluster| Health::of(cluster, role.as_ref(), self.ready));
        json(&ViewResponse { node: self.node, health, role, view })
    }

    /// Renders one page of a list. `select` builds the page from the cluster's activity statistics.
    async fn list<R: Serialize>(
        &self,
        select: impl FnOnce(&VisibleActivity, &ListQuery) -> Result<ListPage<R>, Error>,
    ) -> Result<String, Error> {
        #[derive(Serialize)]
        struct ListResponse<'a, R> {
            #[serde(flatten)]
            list: ListPage<R>,
            /// Nodes that did not respond with their statistics.
            silent: &'a [u32],
        }
        let query = ListQuery::parse(self.query)?;
        let cluster = self.session.overview()?;
        self.session.require_restored()?;
        let activity = self.session.activity().await?;
        let list = select(&activity, &query)?;
        self.render(cluster.as_deref(), ListResponse { list, silent: activity.unresponsive() })
    }
}

/// A status badge.
#[derive(Debug, Clone, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "Note"))]
struct Badge {
    #[cfg_attr(test, ts(type = "'good' | 'notice' | 'warning' | 'critical' | 'plain'"))]
    level: &'static str,
    text: String,
}

impl Badge {
    fn new(level: &'static str, text: impl Into<String>) -> Self {
        Self { level, text: text.into() }
    }
}

/// A setting of a topic or queue.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct Setting {
    name: String,
    value: String,
    /// The value after a reset. Only topics have it, where it depends on how they were created.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(optional))]
    default: Option<String>,
    is_default: bool,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct ReadPermission {
    read: bool,
}

fn level(severity: Severity) -> &'static str {
    match severity {
        Severity::Notice => "notice",
        Severity::Warning => "warning",
        Severity::Critical => "critical",
    }
}

/// Throughput per second. Record rates have one decimal, byte rates none.
#[derive(Debug, Clone, Copy, Default, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct Rates {
    records_in: f64,
    bytes_in: f64,
    records_out: f64,
    bytes_out: f64,
}

impl From<Throughput> for Rates {
    fn from(flow: Throughput) -> Self {
        let round = |rate: f64| (rate * 10.0).round() / 10.0;
        Self {
            records_in: round(flow.records_in),
            bytes_in: flow.bytes_in.round(),
            records_out: round(flow.records_out),
            bytes_out: flow.bytes_out.round(),
        }
    }
}

/// Sums the known rates; `None` if all are unknown.
fn sum(flows: impl Iterator<Item = Option<Throughput>>) -> Option<Rates> {
    let sum = flows.flatten().reduce(|sum, one| Throughput {
        records_in: sum.records_in + one.records_in,
        bytes_in: sum.bytes_in + one.bytes_in,
        records_out: sum.records_out + one.records_out,
        bytes_out: sum.bytes_out + one.bytes_out,
    });
    sum.map(Rates::from)
}

/// Returns the seconds between two timestamps in milliseconds.
fn seconds(from_ms: i64, to_ms: i64) -> u64 {
    u64::try_from(to_ms.saturating_sub(from_ms) / 1_000).unwrap_or(0)
}

/// Returns the sort key of an optional value. Unknown values come last in descending order.
fn sort_key(value: Option<impl Into<f64>>) -> f64 {
    value.map_or(f64::NEG_INFINITY, Into::into)
}
