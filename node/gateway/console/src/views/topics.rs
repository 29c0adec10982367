//! The topics page: stored records and bytes, and throughput.

use kontiki_broker::Error;
use kontiki_broker::activity::TopicActivity;
use serde::Serialize;

use super::{Rates, sort_key};
use crate::list::Column;
use crate::request::{Route, ViewRequest, route};

pub(super) const ROUTES: &[Route] = &[route!(Status "topics" => view)];

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "TopicRow"))]
pub(super) struct Row {
    name: String,
    partitions: u32,
    records: Option<u64>,
    bytes: Option<u64>,
    flow: Option<Rates>,
}

const COLUMNS: [Column<TopicActivity>; 7] = [
    ("partitions", |topic| topic.partitions.into()),
    ("records", |topic| sort_key(topic.stored.map(|stored| stored.0 as f64))),
    ("bytes", |topic| sort_key(topic.stored.map(|stored| stored.1 as f64))),
    ("records_in", |topic| sort_key(topic.flow.map(|flow| flow.records_in))),
    ("records_out", |topic| sort_key(topic.flow.map(|flow| flow.records_out))),
    ("bytes_in", |topic| sort_key(topic.flow.map(|flow| flow.bytes_in))),
    ("bytes_out", |topic| sort_key(topic.flow.map(|flow| flow.bytes_out))),
];

async fn view(request: &ViewRequest<'_>) -> Result<String, Error> {
    let to_row = |topic: &TopicActivity| Row {
        name: topic.topic.clone(),
        partitions: topic.partitions,
        records: topic.stored.map(|stored| stored.0),
        bytes: topic.stored.map(|stored| stored.1),
        flow: topic.flow.map(Rates::from),
    };
    let list = request.list(|activity, query| {
        query.select(activity.topics(), |topic| &topic.topic, &COLUMNS, to_row)
    });
    list.await
}
