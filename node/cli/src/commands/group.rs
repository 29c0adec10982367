//! `kontiki group`: lists, describes, resets and deletes consumer groups.

mod reset;

use std::time::SystemTime;

use clap::Subcommand;
use kontiki_client::{Admin, v1};
use serde_json::{Value, json};

use super::output::{self, line};
use super::topic::print_result;
use super::{CommandError, Globals};

/// Subcommands of `kontiki group`.
#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    /// List consumer groups
    List {
        /// List only names that start with this prefix
        #[arg(long, default_value = "", hide_default_value = true)]
        prefix: String,
        /// Also show each group's lag, in records and seconds
        #[arg(long)]
        lag: bool,
    },
    /// Show a group's members, committed offsets and lag per partition
    Describe {
        /// Group name
        group: String,
    },
    /// Reset a group's committed offsets; the group must have no members
    Reset(reset::ResetArgs),
    /// Delete a group and its committed offsets; the group must have no members
    Delete {
        /// Group name
        group: String,
    },
}

/// Runs a `kontiki group` subcommand.
pub(super) async fn run(command: GroupCommand, globals: &Globals) -> Result<(), CommandError> {
    let client = globals.client()?;
    let (admin, json) = (client.admin(), globals.is_json());
    match command {
        GroupCommand::List { prefix, lag } => list(&admin, &prefix, lag, json).await,
        GroupCommand::Describe { group } => {
            let described = describe(&admin, &group).await?;
            if json {
                output::json(&group_json(&group, &described))
            } else {
                print_group(&group, &described)
            }
        }
        GroupCommand::Reset(args) => reset::run(&client, args, json).await,
        GroupCommand::Delete { group } => {
            admin.delete_group(v1::DeleteGroupRequest { group: group.clone() }).await?;
            print_result(json, &format!("Deleted group {group}"), || json!({ "group": group }))
        }
    }
}

/// Describes a group, fetching all pages of its offsets.
async fn describe(admin: &Admin, group: &str) -> Result<v1::DescribeGroupResponse, CommandError> {
    let request = |after| v1::DescribeGroupRequest { group: group.to_owned(), after };
    let mut all = admin.describe_group(request(None)).await?;
    while all.more
        && let Some(last) = all.offsets.last()
    {
        let after = v1::TopicPartition { topic: last.topic.clone(), partition: last.partition };
        let next = admin.describe_group(request(Some(after))).await?;
        all.offsets.extend(next.offsets);
        all.more = next.more;
    }
    Ok(all)
}

/// Returns a name that sorts just before all names with this prefix.
fn name_before(prefix: &str) -> String {
    let mut name = prefix.to_owned();
    let previous = name.pop().and_then(|last| ('\0'..last).next_back());
    name.extend(previous.into_iter().flat_map(|previous| [previous, char::MAX]));
    name
}

async fn list(admin: &Admin, prefix: &str, lag: bool, json: bool) -> Result<(), CommandError> {
    let mut groups: Vec<v1::ListedGroup> = Vec::new();
    let mut unresponsive: Vec<u32> = Vec::new();
    let mut after = name_before(prefix);
    loop {
        let page = admin.list_groups(v1::ListGroupsRequest { after, limit: 0 }).await?;
        unresponsive.extend(page.silent_shards);
        let last = page.groups.last().map(|last| last.group.clone());
        groups.extend(page.groups.into_iter().filter(|one| one.group.starts_with(prefix)));
        match last {
            Some(last) if page.more && (last.as_str() < prefix || last.starts_with(prefix)) => {
                after = last
            }
            Some(_) | None => break,
        }
    }
    unresponsive.sort_unstable();
    unresponsive.dedup();
    let mut rows = Vec::with_capacity(groups.len());
    for group in groups {
        let total = match lag {
            true => Some(TotalLag::of(&describe(admin, &group.group).await?.offsets)),
            false => None,
        };
        rows.push((group, total));
    }
    if json {
        let groups = rows.iter().map(|(group, total)| {
            let mut one = json!({
                "group": group.group,
                "kind": kind(group.kind()),
                "members": group.members,
                "epoch": group.epoch,
                "changed_ms": group.changed_ms,
            });
            if let Some(total) = total {
                one["lag"] = json!(total.records);
                one["lag_seconds"] = json!(total.seconds);
            }
            one
        });
        let groups: Value = groups.collect();
        return output::json(&json!({ "groups": groups, "silent_shards": unresponsive }));
    }
    let rows: Vec<Vec<String>> = rows
        .iter()
        .map(|(group, total)| {
            let total = total.as_ref();
            vec![
                group.group.clone(),
                kind(group.kind()).to_owned(),
                group.members.to_string(),
                number_or_dash(total.and_then(|total| total.records)),
                number_or_dash(total.and_then(|total| total.seconds)),
            ]
        })
        .collect();
    output::table(&["GROUP", "KIND", "MEMBERS", "LAG", "SECONDS"], &rows)?;
    if !unresponsive.is_empty() {
        line(&format!(
            "warning: the list is incomplete: shards {} did not respond",
            output::list(&unresponsive)
        ))?;
    }
    Ok(())
}

/// Returns the display name of a group's rebalance protocol.
fn kind(kind: v1::GroupKind) -> &'static str {
    match kind {
        v1::GroupKind::Classic => "classic",
        v1::GroupKind::Consumer => "consumer",
        v1::GroupKind::Offsets | v1::GroupKind::Unspecified => "offsets",
    }
}

fn state(state: v1::GroupState) -> &'static str {
    match state {
        v1::GroupState::Empty => "empty",
        v1::GroupState::Rebalancing => "rebalancing",
        v1::GroupState::Stable => "stable",
        v1::GroupState::Unspecified => "unknown",
    }
}

fn number_or_dash(value: Option<u64>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Returns the committed offset, or `None` if the group has not committed in the partition.
fn committed(lag: &v1::GroupLag) -> Option<u64> {
    (lag.committed_ms != 0).then_some(lag.offset)
}

/// Returns the age of the oldest unconsumed record, in seconds.
fn lag_seconds(lag: &v1::GroupLag) -> Option<u64> {
    if lag.records? == 0 {
        return Some(0);
    }
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).ok()?;
    let age_ms = i128::try_from(now.as_millis()).ok()? - i128::from(lag.oldest_ms?);
    Some(u64::try_from(age_ms / 1_000).unwrap_or(0))
}

/// A group's lag over all its partitions. A field is `None` if a partition's leader did not
/// respond, or the group has no partitions.
struct TotalLag {
    records: Option<u64>,
    seconds: Option<u64>,
}

impl TotalLag {
    fn of(lags: &[v1::GroupLag]) -> Self {
        if lags.is_empty() {
            return Self { records: None, seconds: None };
        }
        let records = lags.iter().map(|lag| lag.records).sum();
        let seconds = lags.iter().map(lag_seconds).try_fold(0, |most, one| Some(one?.max(most)));
        Self { records, seconds }
    }
}

fn group_json(group: &str, described: &v1::DescribeGroupResponse) -> Value {
    let members = described.members.iter().map(|member| {
        let at = |at: &v1::TopicPartition| json!({ "topic": at.topic, "partition": at.partition });
        json!({
            "member_id": member.member_id,
            "instance": member.instance,
            "client": member.client,
            "host": member.host,
            "partitions": member.partitions.iter().map(at).collect::<Value>(),
        })
    });
    let partitions = described.offsets.iter().map(|lag| {
        json!({
            "topic": lag.topic,
            "partition": lag.partition,
            "offset": committed(lag),
            "metadata": lag.metadata,
            "committed_ms": lag.committed_ms,
            "end_offset": lag.end_offset,
            "lag": lag.records,
            "lag_seconds": lag_seconds(lag),
        })
    });
    let total = TotalLag::of(&described.offsets);
    json!({
        "group": group,
        "state": state(described.state()),
        "kind": kind(described.kind()),
        "epoch": described.epoch,
        "assignor": described.assignor,
        "members": members.collect::<Value>(),
        "members_left_out": described.members_left_out,
        "lag": total.records,
        "lag_seconds": total.seconds,
        "partitions": partitions.collect::<Value>(),
    })
}

fn print_group(group: &str, described: &v1::DescribeGroupResponse) -> Result<(), CommandError> {
    let members = described.members.len() + described.members_left_out as usize;
    let (state, kind) = (state(described.state()), kind(described.kind()));
    let members = output::counted(members as u64, "member");
    line(&format!("{group}: {state}, {members}, kind {kind}, epoch {}", described.epoch))?;
    if !described.members.is_empty() {
        let rows: Vec<Vec<String>> = described.members.iter().map(member_row).collect();
        line("")?;
        output::table(&["MEMBER", "INSTANCE", "HOST", "PARTITIONS"], &rows)?;
    }
    if described.members_left_out > 0 {
        line(&format!("and {} more", described.members_left_out))?;
    }
    if !described.offsets.is_empty() {
        let row = |lag: &v1::GroupLag| {
            vec![
                lag.topic.clone(),
                lag.partition.to_string(),
                number_or_dash(committed(lag)),
                number_or_dash(lag.end_offset),
                number_or_dash(lag.records),
                number_or_dash(lag_seconds(lag)),
            ]
        };
        let rows: Vec<Vec<String>> = described.offsets.iter().map(row).collect();
        line("")?;
        output::table(&["TOPIC", "PARTITION", "OFFSET", "END", "LAG", "SECONDS"], &rows)?;
    }
    Ok(())
}

fn member_row(member: &v1::GroupMember) -> Vec<String> {
    let mut topics: Vec<(&str, Vec<u32>)> = Vec::new();
    for at in &member.partitions {
        match topics.last_mut() {
            Some((topic, partitions)) if *topic == at.topic => partitions.push(at.partition),
            Some(_) | None => topics.push((&at.topic, vec![at.partition])),
        }
    }
    let named =
        |(topic, partitions): &(&str, Vec<u32>)| format!("{topic}/{}", output::list(partitions));
    let partitions: Vec<String> = topics.iter().map(named).collect();
    let or_dash = |text: &str| if text.is_empty() { "-".to_owned() } else { text.to_owned() };
    vec![
        member.member_id.clone(),
        or_dash(&member.instance),
        or_dash(&member.host),
        or_dash(&partitions.join(" ")),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lag(records: Option<u64>, oldest_ms: Option<i64>) -> v1::GroupLag {
        v1::GroupLag { records, oldest_ms, ..Default::default() }
    }

    #[test]
    fn a_list_starts_at_its_prefix() {
        let names = ["a", "bb", "bbz", "bc", "bcd", "bä", "c"];
        for (prefix, first) in [("", "a"), ("b", "bb"), ("bc", "bc"), ("bä", "bä"), ("c", "c")] {
            let after = name_before(prefix);
            assert_eq!(names.into_iter().find(|name| *name > after.as_str()), Some(first));
        }
    }

    #[test]
    fn a_group_without_partitions_has_unknown_lag() {
        let total = TotalLag::of(&[]);
        assert_eq!((total.records, total.seconds), (None, None));
    }

    #[test]
    fn an_uncommitted_partition_has_lag_but_no_offset() {
        let offsets = vec![lag(Some(500), Some(0))];
        let group_json =
            group_json("g", &v1::DescribeGroupResponse { offsets, ..Default::default() });
        assert_eq!(group_json["lag"], 500);
        assert!(group_json["partitions"][0]["offset"].is_null());
    }

    #[test]
    fn total_lag_is_unknown_if_any_partition_lag_is_unknown() {
        let known = [lag(Some(3), Some(0)), lag(Some(0), None)];
        let total = TotalLag::of(&known);
        assert_eq!(total.records, Some(3));
        assert!(total.seconds.is_some_and(|seconds| seconds > 1_000_000_000));
        let total = TotalLag::of(&[lag(Some(3), Some(0)), lag(None, None)]);
        assert_eq!((total.records, total.seconds), (None, None));
    }
}
