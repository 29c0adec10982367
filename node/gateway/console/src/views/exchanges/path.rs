//! The path that a message would take. The message comes from the user, so the response reveals no
//! stored contents.

use kontiki_broker::Error;
use kontiki_broker::exchanges::Publication;
use kontiki_broker::queues::{Header, NewMessage};
use kontiki_broker::topology::PathStep;
use serde::{Deserialize, Serialize};

use super::rows::Target;
use crate::request::{ViewRequest, json};

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Params {
    name: String,
    /// The routing key.
    key: String,
    /// One `name=value` per line.
    headers: String,
    body: String,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "Path"))]
pub(in crate::views) struct PathView {
    steps: Vec<Step>,
    is_truncated: bool,
    destinations: usize,
    has_hidden: bool,
    filter_errors: Option<u64>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "PathStep"))]
struct Step {
    source: String,
    to: Target,
    is_alternate: bool,
}

pub(super) async fn view(request: &ViewRequest<'_>) -> Result<String, Error> {
    let Params { name, key, headers, body } =
        if request.body.is_empty() { request.params()? } else { request.input()? };
    let headers = pairs("a header", &headers)?.into_iter();
    let headers =
        headers.map(|(name, value)| Header { name: name.into(), value: Some(value.into()) });
    let message =
        NewMessage { body: body.into(), headers: headers.collect(), ..NewMessage::default() };
    let publication = Publication { routing_key: key, message, ..Publication::default() };
    let path = request.session.preview_route(&name, publication).await?;
    let step = |PathStep { source, to, is_alternate }| Step { source, to: to.into(), is_alternate };
    json(&PathView {
        steps: path.steps.into_iter().map(step).collect(),
        is_truncated: path.is_truncated,
        destinations: path.destinations,
        has_hidden: path.has_hidden,
        filter_errors: path.filter_errors,
    })
}

/// Parses one `name=value` per line. `subject` names a line in errors.
pub(super) fn pairs(subject: &str, text: &str) -> Result<Vec<(String, String)>, Error> {
    let pair = |line: &str| match line.split_once('=') {
        Some((name, value)) if !name.trim().is_empty() => {
            Ok((name.trim().to_owned(), value.trim().to_owned()))
        }
        _ => {
            let start: String = line.chars().take(100).collect();
            Err(Error::invalid(subject, format!("{start:?}"), "name=value"))
        }
    };
    text.lines().filter(|line| !line.trim().is_empty()).map(pair).collect()
}
