//! Checks appends against the access rules (`$acl`) in the metadata of their streams.
//!
//! The appender sees only the position of a stream's rules, and returns an append that was not
//! checked up to there. The receiving node then reads the rules, and repeats the append with the
//! position that it has checked. Streams without rules thus cost nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_shards::{Code, Error, Kind, PartitionLocation};
use tokio::time::Instant;

use super::appender::{Appends, Results};
use super::merge;
use crate::Events;
use crate::event::METADATA_PREFIX;
use crate::metadata::{DELETE_RULE, METADATA_RULE, Metadata, WRITE_RULE};
use crate::request::{Append, Read, Source, Writer};

/// The rules that permit a request's writes, by writer, stream and rule, each with the store's head
/// at the time of its check.
type Permitted = BTreeMap<(Writer, String, &'static str), u64>;

impl Events {
    /// Makes one attempt with the appends that the rules permit, and denies the others.
    pub(super) async fn check_and_send(
        &self,
        location: PartitionLocation,
        appends: Appends,
        deadline: Instant,
    ) -> Results {
        let (mut permitted, mut list, mut denials) = (Permitted::new(), Vec::new(), Vec::new());
        for append in &*appends.list {
            match self.check_rules(location, append, &mut permitted).await {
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
        merge(denials, self.send(location.shard, checked, deadline).await)
    }

    /// Returns a position up to which the rules of all written streams permit the append.
    async fn check_rules(
        &self,
        location: PartitionLocation,
        append: &Append,
        permitted: &mut Permitted,
    ) -> Result<u64, Error> {
        let Some(writer) = &append.writer else { return Ok(u64::MAX) };
        let mut checked_to = u64::MAX;
        for event in &append.events {
            let described = event.stream.strip_prefix(METADATA_PREFIX);
            let rule = match (writer.is_deleting, described) {
                (true, _) => DELETE_RULE,
                (false, Some(_)) => METADATA_RULE,
                (false, None) => WRITE_RULE,
            };
            let stream = described.unwrap_or(&event.stream);
            let key = (writer.clone(), stream.to_owned(), rule);
            let head = match permitted.get(&key).copied() {
                Some(head) => head,
                None => Box::pin(self.check_rule(location, writer, stream, rule)).await?,
            };
            permitted.insert(key, head);
            checked_to = checked_to.min(head);
        }
        Ok(checked_to)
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
