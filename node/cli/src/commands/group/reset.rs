//! `kontiki group reset`: sets the committed offsets of a consumer group.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::{ArgGroup, Args};
use kontiki_client::v1::list_offsets_request::{Query, query::At};
use kontiki_client::{Admin, Client, Error, Isolation, Position, codes, v1};
use serde_json::{Value, json};

use super::{committed, describe};
use crate::commands::consume::{QUERIES_MAX, rewind};
use crate::commands::position::Start;
use crate::commands::{CommandError, output};

/// Maximum number of offsets in one `ResetOffsets` request, as limited by the API.
const OFFSETS_MAX: usize = 10_000;

/// Arguments of `group reset`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
Stop all members of the group first. An offset outside a partition's range is replaced by the
nearest valid offset.

Examples:
  kontiki group reset billing --from earliest --dry-run
  kontiki group reset billing --from 2026-01-31T12:00:00Z --topic orders --partition 0,1
  kontiki group reset billing --by -100
  kontiki group describe billing --output json > before.json
  kontiki group reset billing --from-file before.json")]
#[command(group(ArgGroup::new("where").required(true)))]
pub struct ResetArgs {
    /// Group name
    group: String,
    /// New position: earliest, latest, an offset, last:5 or -5 (the last 5 records of each
    /// partition), a date or time (2026-01-31, 2026-01-31T12:00:00+01:00; UTC by default), a
    /// duration ago (15m, 2h, 7d), or @MILLISECONDS since 1970
    #[arg(long, value_name = "WHERE", allow_hyphen_values = true, group = "where")]
    from: Option<Start>,
    /// Shift the offsets forward by this many records, or backward if negative. 0 commits the same
    /// offsets again, with their metadata
    #[arg(long, value_name = "NUMBER", allow_hyphen_values = true, group = "where")]
    by: Option<i64>,
    /// Read the new offsets from a JSON file, as written by `group describe --output json`
    #[arg(long, value_name = "FILE", group = "where")]
    from_file: Option<PathBuf>,
    /// Topics to reset [default: those that the group reads]
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', conflicts_with = "from_file")]
    topic: Vec<String>,
    /// Partitions of the selected topics to reset [default: all]
    #[arg(long, value_name = "NUMBER,...", value_delimiter = ',', requires = "topic")]
    partition: Vec<u32>,
    /// Show the new offsets without committing them
    #[arg(long)]
    dry_run: bool,
}

type PartitionKey = (String, u32);

/// Runs `kontiki group reset`.
pub(super) async fn run(client: &Client, args: ResetArgs, json: bool) -> Result<(), CommandError> {
    let admin = client.admin();
    let lags = match describe(&admin, &args.group).await {
        Ok(described) => described.offsets,
        // The group does not exist yet; the reset creates it.
        Err(error) if error.exit == 3 => Vec::new(),
        Err(error) => return Err(error),
    };
    let offset = |lag: &v1::GroupLag| ((lag.topic.clone(), lag.partition), committed(lag));
    let previous: BTreeMap<PartitionKey, Option<u64>> = lags.iter().map(offset).collect();
    let wanted = target_offsets(client, &args, &previous).await?;
    if wanted.is_empty() {
        return Err(CommandError::not_found(format!(
            "no offsets to reset for group {}: select topics with --topic",
            args.group
        )));
    }
    if !args.dry_run {
        commit_offsets(&admin, &args.group, &new_offsets(&wanted, lags, args.by)).await?;
    }
    if json {
        let partitions = wanted.iter().map(|((topic, partition), offset)| {
            let before = previous.get(&(topic.clone(), *partition));
            json!({ "topic": topic, "partition": partition, "offset": offset, "before": before })
        });
        let partitions: Value = partitions.collect();
        let document =
            json!({ "group": args.group, "dry_run": args.dry_run, "partitions": partitions });
        return output::json(&document);
    }
    let row = |(key, offset): (&PartitionKey, &u64)| {
        let before = previous.get(key).and_then(Option::as_ref);
        let before = before.map_or_else(|| "-".to_owned(), u64::to_string);
        vec![key.0.clone(), key.1.to_string(), before, offset.to_string()]
    };
    let rows: Vec<Vec<String>> = wanted.iter().map(row).collect();
    output::table(&["TOPIC", "PARTITION", "BEFORE", "OFFSET"], &rows)?;
    output::dry_run_notice(args.dry_run);
    Ok(())
}

/// Returns the offsets to commit. Metadata describes a position, so only a shift by 0 keeps it.
fn new_offsets(
    wanted: &BTreeMap<PartitionKey, u64>,
    previous: Vec<v1::GroupLag>,
    by: Option<i64>,
) -> Vec<v1::GroupOffset> {
    let kept = previous.into_iter().filter(|_| by == Some(0));
    let metadata: BTreeMap<PartitionKey, String> =
        kept.map(|lag| ((lag.topic, lag.partition), lag.metadata)).collect();
    let offset = |(key, offset): (&PartitionKey, &u64)| v1::GroupOffset {
        topic: key.0.clone(),
        partition: key.1,
        offset: *offset,
        metadata: metadata.get(key).cloned().unwrap_or_default(),
    };
    wanted.iter().map(offset).collect()
}

async fn commit_offsets(
    admin: &Admin,
    group: &str,
    offsets: &[v1::GroupOffset],
) -> Result<(), CommandError> {
    for chunk in offsets.chunks(OFFSETS_MAX) {
        let (group, offsets, forget) = (group.to_owned(), chunk.to_vec(), Vec::new());
        let request = v1::ResetOffsetsRequest { group, offsets, forget };
        let failures = match admin.reset_offsets(request).await {
            // Release 0.3.0 reports a group with members as NOT_FOUND.
            Err(error) if error.code == codes::GROUP_UNKNOWN_MEMBER => {
                return Err(CommandError::conflict(error.message));
            }
            result => result?.failures,
        };
        if let Some(failure) = failures.into_iter().next() {
            let error = CommandError::from(Error::from(failure.error.unwrap_or_default()));
            return Err(error.context(format!("{}/{}", failure.topic, failure.partition)));
        }
    }
    Ok(())
}

/// Computes the new offset for each selected partition, clamped to the partition's range.
async fn target_offsets(
    client: &Client,
    args: &ResetArgs,
    previous: &BTreeMap<PartitionKey, Option<u64>>,
) -> Result<BTreeMap<PartitionKey, u64>, CommandError> {
    let requested: BTreeMap<PartitionKey, Option<u64>> = match &args.from_file {
        Some(path) => {
            let name = path.display();
            let bytes = std::fs::read(path)
                .map_err(|error| CommandError::usage(format!("failed to read {name}: {error}")))?;
            parse_offsets(&bytes)
                .map_err(|error| CommandError::usage(format!("{name}: {error}")))?
        }
        None => selected_partitions(client, args, previous)
            .await?
            .into_iter()
            .map(|at| (at, None))
            .collect(),
    };
    let keys: Vec<PartitionKey> = requested.keys().cloned().collect();
    let uncommitted = client.with_isolation(Isolation::ReadUncommitted);
    let (starts, stable_ends, ends) = (
        list_offsets(client, &keys, At::Earliest(true)).await?,
        list_offsets(client, &keys, At::Latest(true)).await?,
        list_offsets(&uncommitted, &keys, At::Latest(true)).await?,
    );
    let found = match args.from {
        Some(Start::At(Position::Earliest)) => Some(starts.clone()),
        Some(Start::At(Position::Timestamp(ms))) => {
            Some(list_offsets(client, &keys, At::TimestampMs(ms)).await?)
        }
        Some(Start::Last(count)) => {
            let mut ends = Vec::with_capacity(stable_ends.len());
            for ((topic, partition), end) in &stable_ends {
                ends.push((topic.clone(), *partition, *end));
            }
            let rewound = rewind(client, &ends, count, false).await?;
            Some(stable_ends.keys().cloned().zip(rewound).collect())
        }
        Some(Start::At(Position::Latest | Position::Offset(_))) | None => None,
    };
    let offset = |(key, from_file): (PartitionKey, Option<u64>)| {
        let start = starts.get(&key).copied().unwrap_or(0);
        let end = ends.get(&key).copied().unwrap_or(start).max(start);
        // Only an explicit offset or shift may move the group into an open transaction.
        let stable = stable_ends.get(&key).copied().unwrap_or(end);
        let offset = match (&args.from, args.by) {
            (Some(Start::At(Position::Offset(offset))), _) => *offset,
            (Some(_), _) => {
                found.as_ref().and_then(|found| found.get(&key)).map_or(stable, |at| *at)
            }
            (None, Some(by)) => {
                let before = previous.get(&key).copied().flatten().unwrap_or(start);
                before.saturating_add_signed(by)
            }
            (None, None) => from_file.unwrap_or(start),
        };
        (key, offset.clamp(start, end))
    };
    Ok(requested.into_iter().map(offset).collect())
}

/// Returns the partitions selected by `--topic` and `--partition`, or else those of the group.
async fn selected_partitions(
    client: &Client,
    args: &ResetArgs,
    previous: &BTreeMap<PartitionKey, Option<u64>>,
) -> Result<Vec<PartitionKey>, CommandError> {
    if args.topic.is_empty() {
        // A shift needs an offset to start from.
        let selected = previous.iter().filter(|(_, offset)| offset.is_some() || args.by.is_none());
        return Ok(selected.map(|(key, _)| key.clone()).collect());
    }
    let topics: Vec<&str> = args.topic.iter().map(String::as_str).collect();
    let mut keys = Vec::new();
    for topic in client.metadata(&topics).await?.topics {
        if let Some(error) = topic.error {
            return Err(Error::from(error).into());
        }
        let count = topic.partitions.len();
        let all = topic.partitions.iter().map(|info| info.partition);
        let is_selected =
            |number: &u32| args.partition.is_empty() || args.partition.contains(number);
        keys.extend(all.filter(is_selected).map(|number| (topic.topic.clone(), number)));
        if let Some(unknown) = args.partition.iter().find(|number| **number as usize >= count) {
            let topic = topic.topic;
            return Err(CommandError::usage(format!(
                "topic {topic} has no partition {unknown} (it has {count}, numbered from 0)"
            )));
        }
    }
    Ok(keys)
}

async fn list_offsets(
    client: &Client,
    keys: &[PartitionKey],
    at: At,
) -> Result<BTreeMap<PartitionKey, u64>, CommandError> {
    let mut offsets = BTreeMap::new();
    for chunk in keys.chunks(QUERIES_MAX) {
        let query = |(topic, partition): &PartitionKey| Query {
            topic: topic.clone(),
            partition: *partition,
            at: Some(at),
            ..Default::default()
        };
        let queries = chunk.iter().map(query).collect();
        let request = v1::ListOffsetsRequest { queries, routing: 0, ..Default::default() };
        let results = client.list_offsets(request).await?.results;
        for (key, result) in chunk.iter().zip(results) {
            if let Some(error) = result.error {
                let error = CommandError::from(Error::from(error));
                return Err(error.context(format!("{}/{}", key.0, key.1)));
            }
            if result.found {
                offsets.insert(key.clone(), result.offset);
            }
        }
    }
    Ok(offsets)
}

/// Parses an offsets file: a JSON array of partitions, or the output of `group describe`.
fn parse_offsets(bytes: &[u8]) -> Result<BTreeMap<PartitionKey, Option<u64>>, String> {
    let text = kontiki_text::decode(bytes)?;
    let document: Value =
        serde_json::from_str(&text).map_err(|error| format!("invalid JSON: {error}"))?;
    let list = document.get("partitions").unwrap_or(&document).as_array();
    let list = list.ok_or(
        "expected a JSON array of partitions, or the output of `group describe --output json`",
    )?;
    let key = |one: &Value| {
        let topic = one.get("topic")?.as_str()?.to_owned();
        let partition = u32::try_from(one.get("partition")?.as_u64()?).ok()?;
        Some(((topic, partition), Some(one.get("offset")?.as_u64()?)))
    };
    let invalid = |one: &Value| format!("expected topic, partition and offset in {one}");
    // `group describe` writes null for a partition without a committed offset.
    let list = list.iter().filter(|one| !one.get("offset").is_some_and(Value::is_null));
    list.map(|one| key(one).ok_or_else(|| invalid(one))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_shift_by_zero_keeps_the_metadata_of_each_offset() {
        let lag = |partition: u32| v1::GroupLag {
            topic: "t".to_owned(),
            partition,
            metadata: format!("m{partition}"),
            ..Default::default()
        };
        let wanted = BTreeMap::from([0, 1].map(|partition| (("t".to_owned(), partition), 7)));
        for (by, expected) in [(Some(0), ["m0", "m1"]), (Some(-1), ["", ""]), (None, ["", ""])] {
            let offsets = new_offsets(&wanted, vec![lag(0), lag(1)], by);
            assert_eq!(offsets.into_iter().map(|it| it.metadata).collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn describe_output_is_a_valid_offsets_file() {
        let described = v1::DescribeGroupResponse {
            offsets: vec![
                v1::GroupLag {
                    topic: "t".to_owned(),
                    partition: 3,
                    offset: 7,
                    committed_ms: 1,
                    ..Default::default()
                },
                v1::GroupLag { topic: "uncommitted".to_owned(), ..Default::default() },
            ],
            ..Default::default()
        };
        let text = super::super::group_json("g", &described).to_string();
        let expected = BTreeMap::from([(("t".to_owned(), 3), Some(7))]);
        assert_eq!(parse_offsets(text.as_bytes()), Ok(expected.clone()));
        let marked = format!("\u{feff}{text}");
        let utf16: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(parse_offsets(marked.as_bytes()), Ok(expected.clone()));
        assert_eq!(parse_offsets(&utf16), Ok(expected.clone()));
        assert_eq!(
            parse_offsets(br#"[{"topic": "t", "partition": 3, "offset": 7}]"#),
            Ok(expected)
        );
        for invalid in ["", "{}", r#"[{"topic": "t", "partition": 3}]"#] {
            assert!(parse_offsets(invalid.as_bytes()).is_err(), "{invalid}");
        }
    }
}
