//! Checks appends against the access rules (`$acl`) in the metadata of their streams.
//!
//! The appender sees only the position of a stream's rules, and returns an append that was not
//! checked up to there. The receiving node then reads the rules, and repeats the append with the
//! position that it has checked. Requests without such a stream thus cost nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use kontiki_base::{Code, Error, Kind};
use kontiki_shards::PartitionLocation;
use tokio::time::Instant;

use super::appender::{Appends, Results};
use super::merge;
use super::turn::Turn;
use crate::Events;
use crate::event::METADATA_PREFIX;
use crate::metadata::{DELETE_RULE, METADATA_RULE, Metadata, WRITE_RULE};
use crate::request::{Append, Read, Source, Writer};

/// The number of streams whose rules one request reads concurrently.
const CHECKS_IN_FLIGHT_MAX: usize = 64;

/// A writer, a stream, and the name of the rule that must list the writer.
type Rule = (Writer, String, &'static str);

/// The store's head at the time at which each rule permitted its write, or the denial.
type Checked = BTreeMap<Rule, Result<u64, Error>>;

impl Events {
    /// Makes one attempt with the appends that the rules permit, and denies the others.
    pub(super) async fn check_and_send(
        &self,
        location: PartitionLocation,
        appends: Appends,
        deadline: Instant,
    ) -> Results {
        let checks = Box::pin(self.check_rules(location, &appends.list));
        let Ok(checked) = tokio::time::timeout_at(deadline, checks).await else {
            let error = Error::leader_timeout("the access rules of the streams");
            return vec![Err(error); appends.list.len()];
        };
        let (mut list, mut denials) = (Vec::new(), Vec::new());
        for append in &*appends.list {
            let earliest = |head: u64, rule: &Rule| checked[rule].clone().map(|it| it.min(head));
            match needed_rules(append).iter().try_fold(u64::MAX, earliest) {
                Ok(head) => {
                    list.push(Append { rules_checked_to: Some(head), ..append.clone() });
                    denials.push(None);
                }
                Err(error) if error.kind == Kind::Denied => denials.push(Some(error)),
                // Later appends must not overtake this one.
                Err(error) => return vec![Err(error); appends.list.len()],
            }
        }
        if list.is_empty() {
            return merge(denials, Vec::new());
        }
        let checked = Appends { list: list.into(), ..appends };
        merge(denials, self.send(location.shard, checked, &mut Turn::default(), deadline).await)
    }

    /// Checks each rule that the appends need once.
    async fn check_rules(&self, location: PartitionLocation, appends: &[Append]) -> Checked {
        let mut needed: Vec<Rule> = appends.iter().flat_map(needed_rules).collect();
        needed.sort_unstable();
        needed.dedup();
        let mut checked = Checked::new();
        for chunk in needed.chunks(CHECKS_IN_FLIGHT_MAX) {
            let mut checks = Vec::new();
            for (writer, stream, rule) in chunk {
                checks.push(self.check_rule(location, writer, stream, rule));
            }
            checked.extend(chunk.iter().cloned().zip(join_all(checks).await));
        }
        checked
    }

    /// Returns the store's head before the check, if a rule of `stream` permits the writer.
    async fn check_rule(
        &self,
        location: PartitionLocation,
        writer: &Writer,
        stream: &str,
        rule: &str,
    ) -> Result<u64, Error> {
        let read = Read { source: Source::Stream(stream.to_owned()), ..Read::default() };
        let state = self.query_at(location, &read, true, Duration::ZERO).await?;
        if state.stream.is_none_or(|row| row.rules_position == 0) {
            return Ok(state.head);
        }
        let source = Source::Stream(format!("{METADATA_PREFIX}{stream}"));
        let read = Read { source, is_backward: true, limit: 1, ..Read::default() };
        let newest = self.query_at(location, &read, false, Duration::ZERO).await?.events.pop();
        // Rules that were lost with their batch permit nobody.
        let metadata = newest.and_then(|event| Metadata::parse(&event.content.data).ok());
        if metadata.is_some_and(|metadata| metadata.permits(rule, &writer.names)) {
            return Ok(state.head);
        }
        let user = writer.names.first().map_or("", String::as_str);
        let detail = format!(
            "permission denied: the rule {rule} in the $acl of stream {stream:?} lists neither \
             {user} nor one of their roles; an administrator can change the stream's metadata"
        );
        Err(Error::new(Kind::Denied, Code::NOT_PERMITTED, detail))
    }
}

/// Returns the rules that must permit an append.
fn needed_rules(append: &Append) -> Vec<Rule> {
    let Some(writer) = &append.writer else { return Vec::new() };
    let rules = append.events.iter().map(|event| {
        let described = event.stream.strip_prefix(METADATA_PREFIX);
        let rule = match (writer.is_deleting, described) {
            (true, _) => DELETE_RULE,
            (false, Some(_)) => METADATA_RULE,
            (false, None) => WRITE_RULE,
        };
        (writer.clone(), described.unwrap_or(&event.stream).to_owned(), rule)
    });
    rules.collect()
}
