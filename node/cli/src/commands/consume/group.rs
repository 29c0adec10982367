//! Reads records as a member of a consumer group.

use std::collections::HashMap;
use std::time::Duration;

use kontiki_client::v1::list_offsets_request::query::At;
use kontiki_client::{Begin, Client, Fetched, GroupConsumer, GroupEvent, GroupOptions, Position};

use super::sink::Sink;
use super::{ConsumeArgs, offsets, partitions};
use crate::commands::position::Start;
use crate::commands::{CommandError, output};

/// Interval between checks for the end with `--until-end`. A partition that starts at its end, such
/// as one with only an open transaction, causes no event.
const END_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Joins the group, writes its records to `sink`, and leaves the group.
pub(super) async fn run(
    client: &Client,
    args: &ConsumeArgs,
    group: &str,
    sink: &mut Sink,
) -> Result<(), CommandError> {
    let options = options(args, group)?;
    let ends = match args.until_end {
        true => {
            let all = partitions(client, args).await?;
            Some(offsets(client, &args.topic, &all, At::Latest(true)).await?)
        }
        false => None,
    };
    let mut consumer = client.join_group(options).await?;
    let result = consume_records(&mut consumer, args, ends.as_ref(), sink).await;
    // After an error, the records returned last may not have been printed.
    if result.is_ok() {
        consumer.commit().await?;
    }
    let left = consumer.close().await;
    result?;
    Ok(left?)
}

fn options(args: &ConsumeArgs, group: &str) -> Result<GroupOptions, CommandError> {
    let begin = match args.from() {
        Start::At(Position::Earliest) => Begin::Earliest,
        Start::At(Position::Latest) => Begin::Latest,
        Start::At(Position::Offset(_) | Position::Timestamp(_)) | Start::Last(_) => {
            return Err(CommandError::usage(
                "with --group, --from must be earliest or latest; use `kontiki group reset` to \
                 move a group to an offset or a time",
            ));
        }
    };
    // `*` and `>` cannot occur in a topic name, so they indicate a pattern.
    let is_pattern = args.topic.contains(['*', '>']);
    if is_pattern && args.until_end {
        return Err(CommandError::usage("--until-end requires a topic name, not a pattern"));
    }
    let (topics, pattern) = match is_pattern {
        true => (Vec::new(), args.topic.clone()),
        false => (vec![args.topic.clone()], String::new()),
    };
    let client = "kontiki".to_owned();
    Ok(GroupOptions { begin, pattern, client, topics, ..GroupOptions::new(group, &[]) })
}

async fn consume_records(
    consumer: &mut GroupConsumer,
    args: &ConsumeArgs,
    ends: Option<&HashMap<u32, u64>>,
    sink: &mut Sink,
) -> Result<(), CommandError> {
    let mut left = args.max_records.unwrap_or(u64::MAX);
    let interrupt = tokio::signal::ctrl_c();
    let stdout_closed = output::stdout_closed();
    tokio::pin!(interrupt, stdout_closed);
    while left > 0 && !ends.is_some_and(|ends| has_reached_end(consumer, ends)) {
        let event = tokio::select! {
            event = consumer.next_event() => event?,
            _ = &mut interrupt => break,
            () = &mut stdout_closed => break,
            () = tokio::time::sleep(END_CHECK_INTERVAL), if ends.is_some() => continue,
        };
        match event {
            GroupEvent::Records(fetched) => {
                let written = write(sink, &fetched, &mut left)?;
                if written < fetched.next_offset {
                    // Seek back to the first record that was not printed, so that the group does
                    // not commit past it.
                    let to = Position::Offset(written);
                    consumer.seek(&fetched.topic, fetched.partition, to).await?;
                }
            }
            GroupEvent::Assigned(partitions) => log_partitions("assigned", &partitions),
            GroupEvent::Revoked(partitions) => log_partitions("revoked", &partitions),
            GroupEvent::Lost(partitions) => log_partitions("lost", &partitions),
            _ => {}
        }
    }
    Ok(())
}

/// Prints at most `left` of the fetched records. Returns the offset at which the consumer group
/// should continue.
fn write(sink: &mut Sink, fetched: &Fetched, left: &mut u64) -> Result<u64, CommandError> {
    let mut written = fetched.next_offset;
    for record in &fetched.records {
        if *left == 0 {
            written = record.offset;
            break;
        }
        sink.write(&fetched.topic, fetched.partition, record)?;
        *left -= 1;
    }
    sink.flush()?;
    Ok(written)
}

/// Whether the member has partitions and has read each of them to its end offset.
fn has_reached_end(consumer: &GroupConsumer, ends: &HashMap<u32, u64>) -> bool {
    let mut partitions = consumer.assignment().peekable();
    let is_read = |(_, partition, next): (&str, u32, Option<u64>)| {
        let end = ends.get(&partition).copied().unwrap_or(0);
        next.is_some_and(|next| next >= end)
    };
    partitions.peek().is_some() && partitions.all(is_read)
}

fn log_partitions(change: &str, partitions: &[(std::sync::Arc<str>, u32)]) {
    let names: Vec<String> =
        partitions.iter().map(|(topic, partition)| format!("{topic}/{partition}")).collect();
    tracing::info!("partitions {change}: {}", names.join(", "));
}
