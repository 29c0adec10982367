//! Views: the JSON data of each page. Times are ages in seconds, so that the browser's clock does
//! not matter. Unknown values are null, never 0.

mod health;
mod overview;
mod queues;
mod shards;
mod subscriptions;
mod topics;

use kontiki_broker::activity::{Throughput, VisibleActivity};
use kontiki_broker::cluster::{ClusterDescription, Severity};
use kontiki_broker::{Error, Session};
use serde::Serialize;

use self::health::Health;
use crate::endpoint::ReadinessCheck;
use crate::list::{ListPage, ListQuery};

/// A request for the data of a console page, with the user's session.
pub(crate) struct ViewRequest<'a> {
    pub(crate) node: u32,
    pub(crate) session: &'a Session,
    /// The query string.
    pub(crate) query: &'a str,
    pub(crate) ready: &'a ReadinessCheck,
}

/// Renders the view at `path`; `None` if it does not exist.
pub(crate) async fn view(path: &str, request: ViewRequest<'_>) -> Option<Result<String, Error>> {
    Some(match path.strip_prefix("/api/")? {
        "overview" => overview::view(&request).await,
        "queues" => queues::view(&request).await,
        "topics" => topics::view(&request).await,
        "subscriptions" => subscriptions::view(&request).await,
        "shards" => shards::view(&request),
        _ => return None,
    })
}

/// The data of one console page, plus the fields that every response has.
#[derive(Serialize)]
struct ViewResponse<T> {
    node: u32,
    /// The cluster's health; null if the user may not describe the cluster.
    health: Option<Health>,
    #[serde(flatten)]
    view: T,
}

impl ViewRequest<'_> {
    fn render<T: Serialize>(
        &self,
        cluster: Option<&ClusterDescription>,
        view: T,
    ) -> Result<String, Error> {
        let health = cluster.map(|cluster| Health::of(cluster, self.ready));
        let json = serde_json::to_string(&ViewResponse { node: self.node, health, view });
        json.map_err(|error| Error::internal(format!("failed to serialize view: {error}")))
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
        let activity = self.session.activity().await?;
        let list = select(&activity, &query)?;
        self.render(cluster.as_deref(), ListResponse { list, silent: activity.unresponsive() })
    }
}

/// A status badge.
#[derive(Debug, Clone, Serialize)]
struct Badge {
    level: &'static str,
    text: String,
}

impl Badge {
    fn new(level: &'static str, text: impl Into<String>) -> Self {
        Self { level, text: text.into() }
    }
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
