//! `kontiki topic`: manages topics, their partitions and their records.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use clap::{Args, Subcommand};
use kontiki_client::{Admin, v1};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::output::{self, counted, line};
use super::settings::topic_help;
use super::{CommandError, Globals, lookup, moves};

const MIRRORS_TIMEOUT: Duration = Duration::from_secs(2);

/// Subcommands of `kontiki topic`.
#[derive(Debug, Subcommand)]
pub enum TopicCommand {
    /// Create a topic
    #[command(after_long_help = topic_help())]
    Create(CreateArgs),
    /// List topics
    List {
        /// List only names that start with this prefix
        #[arg(long, default_value = "")]
        prefix: String,
    },
    /// Show a topic's settings, partitions, leaders, offsets and sizes
    Describe {
        /// Topic name
        topic: String,
    },
    /// Change a topic's settings
    #[command(after_long_help = topic_help())]
    Alter(AlterArgs),
    /// Delete a topic and all its records
    Delete {
        /// Topic name
        topic: String,
    },
    /// Increase a topic's partition count; this changes which partition a key maps to
    AddPartitions {
        /// Topic name
        topic: String,
        /// New total number of partitions; must be greater than the current number
        #[arg(long, value_name = "NUMBER")]
        partitions: u32,
    },
    /// Move a partition of a topic, or an event store, to another shard
    ///
    /// Clients notice a short pause. Waits for the move, and exits with status 4 if it is canceled.
    /// Interrupting the command does not cancel the move.
    Move(moves::TopicMoveArgs),
    /// Delete the oldest records of a partition
    DeleteRecords(DeleteRecordsArgs),
    /// Give up a record batch of a topic, queue or event store that is damaged on all replicas
    SkipDamaged(SkipDamagedArgs),
    /// Print the newest value of a key, in a topic with lookups=true
    Get(lookup::GetArgs),
    /// List keys in order, with or without their newest values, in a topic with lookups=true
    ListKeys(lookup::ListKeysArgs),
}

/// Arguments of `topic create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// Topic name: 1 to 249 characters from a-z A-Z 0-9 . _ -
    topic: String,
    /// Number of partitions, 1 to 10000
    #[arg(long, default_value_t = 1, value_name = "NUMBER")]
    partitions: u32,
    /// Topic setting; --help lists all settings (repeatable)
    #[arg(long, value_name = "NAME=VALUE", value_parser = setting)]
    set: Vec<(String, String)>,
    /// Succeed if the topic already exists with the same number of partitions
    #[arg(long)]
    if_not_exists: bool,
    /// Validate the request without creating the topic
    #[arg(long = "dry-run")]
    validate_only: bool,
}

/// Arguments of `topic alter`.
#[derive(Debug, Args)]
#[command(arg_required_else_help = true)]
pub struct AlterArgs {
    /// Topic name
    topic: String,
    /// Setting to change; --help lists all settings (repeatable)
    #[arg(long, value_name = "NAME=VALUE", value_parser = setting)]
    set: Vec<(String, String)>,
    /// Setting to reset to its default (repeatable)
    #[arg(long, value_name = "NAME")]
    reset: Vec<String>,
    /// Validate the changes without applying them
    #[arg(long = "dry-run")]
    validate_only: bool,
}

/// Arguments of `topic delete-records`.
#[derive(Debug, Args)]
pub struct DeleteRecordsArgs {
    /// Topic name
    topic: String,
    /// Partition to delete records from
    #[arg(long, value_name = "NUMBER")]
    partition: u32,
    /// Delete all records before this offset
    #[arg(long, value_name = "OFFSET", required_unless_present = "all", conflicts_with = "all")]
    before: Option<u64>,
    /// Delete all records currently in the partition
    #[arg(long)]
    all: bool,
}

/// Arguments of `topic skip-damaged`.
#[derive(Debug, Args)]
pub struct SkipDamagedArgs {
    /// Name of the topic, queue or event store
    topic: String,
    /// Partition of the batch
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    partition: u32,
    /// Any offset in the batch, as shown by a failed read or by `kontiki cluster health`
    #[arg(long, value_name = "OFFSET")]
    offset: u64,
}

pub(super) fn setting(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.trim().to_owned(), value.trim().to_owned()))
}

/// Runs a `kontiki topic` subcommand.
pub(super) async fn run(command: TopicCommand, globals: &Globals) -> Result<(), CommandError> {
    let client = globals.client()?;
    let admin = client.admin();
    let json = globals.is_json();
    match command {
        TopicCommand::Create(args) => create(&admin, args, json).await,
        TopicCommand::List { prefix } => list(&admin, prefix, json).await,
        TopicCommand::Describe { topic } => describe(&admin, topic, json).await,
        TopicCommand::Alter(args) => alter(&admin, args, json).await,
        TopicCommand::Delete { topic } => {
            admin.delete_topic(v1::DeleteTopicRequest { topic: topic.clone() }).await?;
            print_result(json, &format!("Deleted topic {topic}"), || json!({ "topic": topic }))
        }
        TopicCommand::AddPartitions { topic, partitions } => {
            let request = v1::AddPartitionsRequest { topic: topic.clone(), partitions };
            let partitions = admin.add_partitions(request).await?.partitions;
            let text = format!("Topic {topic} now has {}", counted(partitions, "partition"));
            print_result(json, &text, || json!({ "topic": topic, "partitions": partitions }))
        }
        TopicCommand::Move(args) => moves::topic(&admin, args, json).await,
        TopicCommand::DeleteRecords(args) => delete_records(&admin, args, json).await,
        TopicCommand::SkipDamaged(args) => skip_damaged(&admin, args, json).await,
        TopicCommand::Get(args) => Box::pin(lookup::get(&client, args, json)).await,
        TopicCommand::ListKeys(args) => Box::pin(lookup::list_keys(&client, args, json)).await,
    }
}

pub(super) fn print_result(
    json: bool,
    text: &str,
    document: impl FnOnce() -> Value,
) -> Result<(), CommandError> {
    if json { output::json(&document()) } else { line(text) }
}

/// Returns the verb for the output of a `create` command. With `--if-not-exists` it is "Created or
/// found", because the response does not say which.
pub(super) fn create_verb(validate_only: bool, if_not_exists: bool) -> &'static str {
    match (validate_only, if_not_exists) {
        (true, _) => "Would create",
        (false, true) => "Created or found",
        (false, false) => "Created",
    }
}

async fn create(admin: &Admin, args: CreateArgs, json: bool) -> Result<(), CommandError> {
    let CreateArgs { topic, partitions, set, if_not_exists, validate_only } = args;
    let request = v1::CreateTopicRequest {
        topic: topic.clone(),
        partitions,
        settings: set.into_iter().collect(),
        validate_only,
        if_not_exists,
    };
    let v1::CreateTopicResponse { topic_id, partitions } = admin.create_topic(request).await?;
    let verb = create_verb(validate_only, if_not_exists);
    let text = format!("{verb} topic {topic} with {}", counted(partitions, "partition"));
    print_result(json, &text, || {
        json!({
            "topic": topic,
            "topic_id": topic_id,
            "partitions": partitions,
            "dry_run": validate_only,
        })
    })
}

/// Returns the names of the mirrors that are not promoted. They only annotate other output, which
/// must also work with a release without mirrors, and while the catalog has no leader.
async fn mirrors(admin: &Admin) -> HashSet<String> {
    let (mut names, mut request) = (HashSet::new(), v1::ListMirrorsRequest::default());
    while let Ok(Ok(page)) = timeout(MIRRORS_TIMEOUT, admin.list_mirrors(request.clone())).await {
        names.extend(page.mirrors.iter().filter(|it| !it.promoted).map(|it| it.topic.clone()));
        let Some(last) = page.mirrors.last().filter(|_| page.more) else { break };
        request.after.clone_from(&last.topic);
    }
    names
}

async fn list(admin: &Admin, prefix: String, json: bool) -> Result<(), CommandError> {
    let mut topics = Vec::new();
    let mut after = String::new();
    loop {
        // Without a limit, a standby would answer with an empty list.
        let request = v1::ListTopicsRequest { prefix: prefix.clone(), after, limit: 1_000 };
        let page = admin.list_topics(request).await?;
        topics.extend(page.topics);
        match topics.last() {
            Some(last) if page.more => after = last.topic.clone(),
            Some(_) | None => break,
        }
    }
    let mirrors = Box::pin(mirrors(admin)).await;
    if json {
        let topics = topics.iter().map(|topic| {
            let (name, id, partitions) = (&topic.topic, topic.topic_id, topic.partitions);
            json!({
                "topic": name, "topic_id": id, "partitions": partitions,
                "is_queue": topic.is_queue, "is_mirror": mirrors.contains(name),
            })
        });
        return output::json(&topics.collect());
    }
    let rows: Vec<_> = topics
        .iter()
        .map(|topic| {
            let kind = if topic.is_queue { "queue" } else { "log" };
            let kind = if mirrors.contains(&topic.topic) { "mirror" } else { kind };
            vec![topic.topic.clone(), topic.partitions.to_string(), kind.to_owned()]
        })
        .collect();
    output::table(&["TOPIC", "PARTITIONS", "KIND"], &rows)
}

async fn describe(admin: &Admin, topic: String, json: bool) -> Result<(), CommandError> {
    let response = admin.describe_topic(v1::DescribeTopicRequest { topic }).await?;
    let is_mirror = Box::pin(mirrors(admin)).await.contains(&response.topic);
    if json {
        return output::json(&describe_json(&response, is_mirror));
    }
    let kind = if response.is_queue { ", a queue: see `kontiki queue describe`" } else { "" };
    let kind = if is_mirror { ", a mirror: read-only until `kontiki link promote`" } else { kind };
    line(&format!("{} (id {}){kind}", response.topic, response.topic_id))?;
    print_owner(&response.owner)?;
    line("")?;
    output::table(&["SETTING", "VALUE"], &setting_rows(&response.settings))?;
    line("")?;
    let rows: Vec<_> = response
        .partitions
        .iter()
        .map(|partition| {
            let info = partition.info.clone().unwrap_or_default();
            let if_known = |value: u64| {
                if partition.known { value.to_string() } else { "?".to_owned() }
            };
            let leader = if info.leader == 0 { "none".to_owned() } else { info.leader.to_string() };
            vec![
                info.partition.to_string(),
                info.shard.to_string(),
                leader,
                output::list(&info.replicas),
                if_known(partition.log_start_offset),
                if_known(partition.high_watermark),
                if_known(partition.bytes),
                partition.last_stable_offset.map_or_else(|| "?".to_owned(), |it| it.to_string()),
            ]
        })
        .collect();
    let head = ["PARTITION", "SHARD", "LEADER", "REPLICAS", "START", "END", "BYTES", "STABLE"];
    output::table(&head, &rows)
}

fn describe_json(response: &v1::DescribeTopicResponse, is_mirror: bool) -> Value {
    let partitions = response.partitions.iter().map(|partition| {
        let info = partition.info.clone().unwrap_or_default();
        json!({
            "partition": info.partition,
            "shard": info.shard,
            "leader": info.leader,
            "leader_epoch": info.leader_epoch,
            "replicas": info.replicas,
            "known": partition.known,
            "log_start_offset": partition.log_start_offset,
            "high_watermark": partition.high_watermark,
            "last_stable_offset": partition.last_stable_offset,
            "bytes": partition.bytes,
        })
    });
    json!({
        "topic": response.topic,
        "topic_id": response.topic_id,
        "is_queue": response.is_queue,
        "is_mirror": is_mirror,
        "owner": (!response.owner.is_empty()).then_some(&response.owner),
        "settings": response.settings,
        "partitions": partitions.collect::<Value>(),
    })
}

pub(super) fn print_owner(owner: &str) -> Result<(), CommandError> {
    if owner.is_empty() { Ok(()) } else { line(&format!("Owner: {owner}")) }
}

pub(super) fn setting_rows(settings: &HashMap<String, String>) -> Vec<Vec<String>> {
    let mut rows: Vec<_> =
        settings.iter().map(|(name, value)| vec![name.clone(), value.clone()]).collect();
    rows.sort();
    rows
}

async fn alter(admin: &Admin, args: AlterArgs, json: bool) -> Result<(), CommandError> {
    let AlterArgs { topic, set, reset, validate_only } = args;
    if set.is_empty() && reset.is_empty() {
        return Err(CommandError::usage(
            "nothing to change: specify --set NAME=VALUE or --reset NAME",
        ));
    }
    let set = set.into_iter().collect();
    let request = v1::AlterTopicRequest { topic: topic.clone(), set, reset, validate_only };
    let settings = admin.alter_topic(request).await?.settings;
    if json {
        return output::json(
            &json!({ "topic": topic, "settings": settings, "dry_run": validate_only }),
        );
    }
    output::table(&["SETTING", "VALUE"], &setting_rows(&settings))?;
    output::dry_run_notice(validate_only);
    Ok(())
}

async fn skip_damaged(
    admin: &Admin,
    args: SkipDamagedArgs,
    json: bool,
) -> Result<(), CommandError> {
    let SkipDamagedArgs { topic, partition, offset } = args;
    let mut request = v1::SkipDamagedRequest::default();
    (request.topic, request.partition, request.offset) = (topic.clone(), partition, offset);
    let v1::SkipDamagedResponse { first_offset, last_offset, records, .. } =
        admin.skip_damaged(request).await?;
    let text = format!(
        "Skipped offsets {first_offset} to {last_offset} of {topic}/{partition}; lost records: \
         {records}"
    );
    print_result(json, &text, || {
        json!({
            "topic": topic, "partition": partition, "first_offset": first_offset,
            "last_offset": last_offset, "records": records,
        })
    })
}

async fn delete_records(
    admin: &Admin,
    args: DeleteRecordsArgs,
    json: bool,
) -> Result<(), CommandError> {
    let DeleteRecordsArgs { topic, partition, before, all } = args;
    let target = v1::delete_records_request::Target {
        topic: topic.clone(),
        partition,
        before_offset: before.unwrap_or(0),
        all,
    };
    let response = admin.delete_records(v1::DeleteRecordsRequest { targets: vec![target] }).await?;
    let result = response.results.into_iter().next();
    let result = result.ok_or_else(|| {
        CommandError::failed("invalid response from the node: the result is missing")
    })?;
    if let Some(error) = result.error {
        return Err(kontiki_client::Error::from(error).into());
    }
    let start = result.log_start_offset;
    let text =
        format!("Deleted records of {topic}/{partition}; the log start offset is now {start}");
    print_result(
        json,
        &text,
        || json!({ "topic": topic, "partition": partition, "log_start_offset": start }),
    )
}
