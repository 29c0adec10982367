//! The list of consumer groups, from the activity statistics.

use kontiki_broker::Error;
use kontiki_broker::activity::GroupActivity;
use serde::Serialize;

use crate::list::{Column, ListPage, ListQuery};
use crate::request::ViewRequest;
use crate::views::{Badge, attention, sort_key};

/// Maximum number of topics that a row names.
const TOPICS_MAX: usize = 3;

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "GroupRow"))]
pub(in crate::views) struct Row {
    name: String,
    notes: Vec<Badge>,
    state: &'static str,
    members: u32,
    lag: Option<u64>,
    topics: Vec<String>,
    more_topics: usize,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(in crate::views) struct Groups<'a> {
    #[serde(flatten)]
    list: ListPage<Row>,
    silent: &'a [u32],
    /// Whether the groups of all shards are listed.
    is_complete: bool,
}

const COLUMNS: [Column<GroupActivity>; 2] = [
    ("lag", |group| sort_key(group.lag.map(|lag| lag as f64))),
    ("members", |group| group.members.into()),
];

pub(super) async fn view(request: &ViewRequest<'_>) -> Result<String, Error> {
    let query = ListQuery::parse(request.query)?;
    let cluster = request.session.overview()?;
    request.session.require_restored()?;
    let activity = request.session.activity().await?;
    let list = query.select(activity.groups(), |group| &group.group, &COLUMNS, row)?;
    let (silent, is_complete) = (activity.unresponsive(), activity.has_all_groups());
    request.render(cluster.as_deref(), Groups { list, silent, is_complete })
}

/// Builds a group's row, for the list and the overview.
pub(in crate::views) fn row(group: &GroupActivity) -> Row {
    Row {
        name: group.group.clone(),
        notes: attention::badges(group.symptoms()),
        state: group.state(),
        members: group.members,
        lag: group.lag,
        topics: group.topics.iter().take(TOPICS_MAX).map(|one| one.topic.clone()).collect(),
        more_topics: group.topics.len().saturating_sub(TOPICS_MAX),
    }
}
