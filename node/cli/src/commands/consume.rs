//! `kontiki consume`: reads records and writes them to standard output or a file.

mod group;
pub(super) mod sink;

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use clap::Args;
use kontiki_client::{
    Client, Consumer, ConsumerOptions, Fetched, Isolation, OutOfRange, Position, v1,
};

use super::conversion::ConversionArgs;
use super::position::Start;
use super::{CommandError, Globals, output};
use sink::Sink;
use v1::list_offsets_request::{Query, query::At};

/// Maximum number of partitions in one `ListOffsets` request, as limited by the API.
pub(super) const QUERIES_MAX: usize = 1_024;

/// Arguments of `kontiki consume`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
Prints each value followed by a newline; with --output-file, values are written without newlines.
With --output json, each record is one line of JSON. On a terminal, control characters are
escaped. Press Ctrl-C to stop.

With --group, consumers in the same group share the partitions and resume at the group's committed
offsets. Use `kontiki group` to inspect groups and reset their offsets.

Examples:
  kontiki consume letters --from earliest --until-end
  kontiki consume letters --from last:5 --until-end
  kontiki consume letters --from 15m
  kontiki consume letters --partition 0 --from @1700000000000 --count 10 --output json
  kontiki consume letters --from earliest --until-end --output-file photo.tar
  kontiki consume letters --group archive
  kontiki consume orders --subject orders-value --as-version 2.0
  kontiki consume 'orders.*' --group billing --from earliest")]
pub struct ConsumeArgs {
    /// Topic name; with --group, also a topic pattern such as 'orders.*'
    topic: String,
    /// Consume as a member of this consumer group; --from applies only while the group has no
    /// committed offsets
    #[arg(long, value_name = "NAME", conflicts_with_all = ["partition", "output_file"])]
    group: Option<String>,
    /// Partitions to read [default: all]
    #[arg(long, value_name = "NUMBER,...", value_delimiter = ',')]
    partition: Vec<u32>,
    /// Start position: earliest, latest, an offset, last:5 or -5 (the last 5 records of each
    /// partition), a date or time (2026-01-31, 2026-01-31T12:00:00+01:00; UTC by default), a
    /// duration ago (15m, 2h, 7d), or @MILLISECONDS since 1970 [default: latest; earliest with
    /// --until-end]
    #[arg(long, value_name = "WHERE", allow_hyphen_values = true)]
    from: Option<Start>,
    /// Exit after this many records
    #[arg(long = "count", value_name = "NUMBER")]
    max_records: Option<u64>,
    /// Exit at the current end of the topic instead of waiting for new records
    #[arg(long)]
    until_end: bool,
    /// Also print the records of open and aborted Kafka transactions; by default, a partition ends
    /// at its oldest open transaction
    #[arg(long)]
    read_uncommitted: bool,
    /// Print each record's key and this separator before its value
    #[arg(long, value_name = "TEXT")]
    key_separator: Option<String>,
    /// Write the raw values to this file, overwriting it
    #[arg(long, short = 'o', value_name = "FILE", conflicts_with = "key_separator")]
    output_file: Option<PathBuf>,
    #[command(flatten)]
    conversion: ConversionArgs,
}

impl ConsumeArgs {
    fn from(&self) -> Start {
        let default = if self.until_end { Position::Earliest } else { Position::Latest };
        self.from.unwrap_or(Start::At(default))
    }
}

/// Returns a warning if the output file has a name like `json`. The user probably expected `-o` to
/// select a format, as it does in `kubectl`.
fn format_hint(path: &Path) -> Option<String> {
    let name = path.to_str()?;
    let formats = ["json", "jsonl", "yaml", "wide", "text", "human"];
    formats.iter().any(|format| name.eq_ignore_ascii_case(format)).then(|| {
        format!(
            "warning: writing to a file named {name}, because -o is short for --output-file; use \
             --output json to print JSON, or -o ./{name} to silence this warning"
        )
    })
}

/// Runs `kontiki consume`.
pub(super) async fn run(args: ConsumeArgs, globals: &Globals) -> Result<(), CommandError> {
    if let Some(hint) = args.output_file.as_deref().and_then(format_hint) {
        output::notice(&hint);
    }
    let mut client = args.conversion.apply(&globals.client()?);
    if args.read_uncommitted {
        client = client.with_isolation(Isolation::ReadUncommitted);
    }
    if let Some(group) = &args.group {
        let mut sink = Sink::new(&args, globals.is_json())?;
        group::run(&client, &args, group, &mut sink).await?;
        return sink.finish();
    }
    let partitions = partitions(&client, &args).await?;
    let mut sink = Sink::new(&args, globals.is_json())?;
    let ends = if args.until_end {
        offsets(&client, &args.topic, &partitions, At::Latest(true)).await?
    } else {
        HashMap::new()
    };
    let mut consumer = consumer(&client, &args)?;
    let mut remaining = args.max_records.unwrap_or(u64::MAX);
    let mut open = 0_usize;
    for (partition, from) in start_offsets(&client, &args, &partitions, &ends).await? {
        let is_at_end = ends.get(&partition).is_some_and(|end| *end <= from);
        if !is_at_end {
            consumer.assign(&args.topic, partition, Position::Offset(from)).await?;
            open += 1;
        }
    }
    let interrupt = tokio::signal::ctrl_c();
    let stdout_closed = output::stdout_closed();
    tokio::pin!(interrupt, stdout_closed);
    while open > 0 && remaining > 0 {
        let fetched = tokio::select! {
            fetched = consumer.next() => fetched?,
            _ = &mut interrupt => break,
            () = &mut stdout_closed, if args.output_file.is_none() => break,
        };
        let end = ends.get(&fetched.partition).copied();
        write(&mut sink, &fetched, end, &mut remaining)?;
        if end.is_some_and(|end| fetched.next_offset >= end) {
            open -= 1;
            consumer.unassign(&args.topic, fetched.partition).await?;
        }
    }
    sink.finish()
}

fn consumer(client: &Client, args: &ConsumeArgs) -> Result<Consumer, CommandError> {
    // With `--from earliest`, the oldest records may be deleted before they are read. Skip them
    // instead of failing.
    let is_earliest = args.from() == Start::At(Position::Earliest);
    let on_out_of_range = if is_earliest { OutOfRange::Earliest } else { OutOfRange::Error };
    Ok(client.consumer(ConsumerOptions { on_out_of_range, ..ConsumerOptions::default() })?)
}

fn write(
    sink: &mut Sink,
    fetched: &Fetched,
    end: Option<u64>,
    remaining: &mut u64,
) -> Result<(), CommandError> {
    for record in &fetched.records {
        if *remaining == 0 || end.is_some_and(|end| record.offset >= end) {
            break;
        }
        sink.write(&fetched.topic, fetched.partition, record)?;
        *remaining -= 1;
    }
    sink.flush()
}

/// Returns the partitions selected with `--partition`, or all partitions of the topic.
async fn partitions(client: &Client, args: &ConsumeArgs) -> Result<Vec<u32>, CommandError> {
    let response = client.metadata(&[&args.topic]).await?;
    let metadata = response.topics.into_iter().next();
    let metadata = metadata
        .ok_or_else(|| CommandError::failed("the metadata response does not include the topic"))?;
    if let Some(error) = metadata.error {
        return Err(kontiki_client::Error::from(error).into());
    }
    let all: Vec<u32> = metadata.partitions.iter().map(|info| info.partition).collect();
    if let Some(unknown) = args.partition.iter().find(|requested| !all.contains(requested)) {
        let (topic, count) = (&args.topic, all.len());
        return Err(CommandError::usage(format!(
            "topic {topic} has no partition {unknown} (it has {count}, numbered from 0)"
        )));
    }
    if args.partition.is_empty() {
        return Ok(all);
    }
    let mut requested = args.partition.clone();
    requested.sort_unstable();
    requested.dedup();
    Ok(requested)
}

/// Resolves `--from` to a start offset for each partition.
async fn start_offsets(
    client: &Client,
    args: &ConsumeArgs,
    partitions: &[u32],
    until: &HashMap<u32, u64>,
) -> Result<Vec<(u32, u64)>, CommandError> {
    let at = match args.from() {
        Start::At(Position::Offset(offset)) => {
            return Ok(partitions.iter().map(|partition| (*partition, offset)).collect());
        }
        Start::At(Position::Earliest) | Start::Last(_) => At::Earliest(true),
        Start::At(Position::Latest) => At::Latest(true),
        Start::At(Position::Timestamp(ms)) => At::TimestampMs(ms),
    };
    let mut found = HashMap::new();
    if matches!(at, At::TimestampMs(_)) {
        // Fall back to the end offset if no record is that recent. Read the end offsets before the
        // time lookup; otherwise records that arrive in between would be skipped.
        found = offsets(client, &args.topic, partitions, At::Latest(true)).await?;
    }
    found.extend(offsets(client, &args.topic, partitions, at).await?);
    if let Start::Last(count) = args.from() {
        // With --until-end, count back from the offsets at which reading will stop.
        let ends = match args.until_end {
            true => until.clone(),
            false => offsets(client, &args.topic, partitions, At::Latest(true)).await?,
        };
        let end = |partition: &u32| {
            (args.topic.clone(), *partition, ends.get(partition).copied().unwrap_or(0))
        };
        let ends: Vec<(String, u32, u64)> = partitions.iter().map(end).collect();
        let rewound = rewind(client, &ends, count, args.read_uncommitted).await?;
        for (partition, offset) in partitions.iter().zip(rewound) {
            found.entry(*partition).and_modify(|start| *start = offset.max(*start));
        }
    }
    let mut start_offsets: Vec<(u32, u64)> = found.into_iter().collect();
    start_offsets.sort_unstable();
    Ok(start_offsets)
}

/// For each topic, partition and end offset, returns the offset of the `count`th record before that
/// end, or the log start if there are fewer.
pub(super) async fn rewind(
    client: &Client,
    ends: &[(String, u32, u64)],
    count: u64,
    is_uncommitted: bool,
) -> Result<Vec<u64>, CommandError> {
    let isolation = match is_uncommitted {
        true => v1::IsolationLevel::ReadUncommitted,
        false => v1::IsolationLevel::ReadCommitted,
    };
    let (admin, mut offsets) = (client.admin(), Vec::with_capacity(ends.len()));
    for chunk in ends.chunks(QUERIES_MAX) {
        let queries = chunk.iter().map(|(topic, partition, end)| Query {
            topic: topic.clone(),
            partition: *partition,
            // Without `at`, a node that ignores `last_records` refuses the query.
            at: (count == 0).then_some(At::Latest(true)),
            last_records: count,
            before_offset: *end,
        });
        let (queries, isolation) = (queries.collect(), isolation.into());
        let request = v1::ListOffsetsRequest { queries, routing: 0, isolation };
        let results = admin.list_offsets(request).await?.results;
        for ((topic, partition, end), result) in chunk.iter().zip(results) {
            if let Some(error) = result.error {
                let error = CommandError::from(kontiki_client::Error::from(error));
                return Err(error.context(format!("{topic}/{partition}")));
            }
            offsets.push(result.offset.min(*end));
        }
    }
    Ok(offsets)
}

/// Looks up the offset at `at` in each partition, omitting partitions that have no such offset.
async fn offsets(
    client: &Client,
    topic: &str,
    partitions: &[u32],
    at: At,
) -> Result<HashMap<u32, u64>, CommandError> {
    let mut offsets = HashMap::new();
    for chunk in partitions.chunks(QUERIES_MAX) {
        let queries = chunk.iter().map(|partition| Query {
            topic: topic.to_owned(),
            partition: *partition,
            at: Some(at),
            ..Default::default()
        });
        let request =
            v1::ListOffsetsRequest { queries: queries.collect(), routing: 0, ..Default::default() };
        for result in client.list_offsets(request).await?.results {
            if let Some(error) = result.error {
                let error = CommandError::from(kontiki_client::Error::from(error));
                return Err(error.context(format!("{topic}/{}", result.partition)));
            }
            if result.found {
                offsets.insert(result.partition, result.offset);
            }
        }
    }
    Ok(offsets)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_bare_format_name_gets_a_hint() {
        assert!(format_hint(Path::new("json")).unwrap().contains("--output json"));
        for name in ["./json", "records.json", "photo.tar"] {
            assert_eq!(format_hint(Path::new(name)), None, "{name}");
        }
    }
}
