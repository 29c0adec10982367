//! `kontiki subscription`: manages durable subscriptions and lists active subscriptions.

use clap::{Args, Subcommand};
use kontiki_client::{Admin, v1};
use serde_json::{Value, json};
use v1::content_filter::Filter;
use v1::list_subscriptions_response::{Durable, Open};
use v1::start_at::At;

use super::output;
use super::subscribe::{FilterArgs, SubscriptionStart};
use super::topic::{create_verb, print_result};
use super::{CommandError, Globals};

/// Subcommands of `kontiki subscription`.
#[derive(Debug, Subcommand)]
pub enum SubscriptionCommand {
    /// Create a durable subscription
    Create(CreateArgs),
    /// List durable subscriptions, and active ephemeral subscriptions on all nodes
    List {
        /// List only the durable subscriptions whose names start with this prefix
        #[arg(long, default_value = "", hide_default_value = true)]
        prefix: String,
        /// Also show each durable subscription's lag, in records
        #[arg(long)]
        lag: bool,
    },
    /// Show the queue and progress of a subscription that was created with --queue, and why it is
    /// paused
    Describe {
        /// Subscription name
        subscription: String,
    },
    /// Omit the invalid or oversized record at which a subscription with a queue is paused
    Skip(SkipArgs),
    /// Give a subscription with a queue another owner; it keeps its positions
    ///
    /// It copies only from the topics that its owner may read. Requires the role `administrator`.
    SetOwner {
        /// Subscription name
        subscription: String,
        /// Name of an existing user
        owner: String,
    },
    /// Delete a durable subscription
    Delete {
        /// Subscription name
        subscription: String,
    },
}

/// Arguments of `subscription create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// Subscription name: 1 to 249 characters from a-z A-Z 0-9 . _ -
    subscription: String,
    /// Topic pattern, such as 'orders.*'
    pattern: String,
    #[command(flatten)]
    which: FilterArgs,
    /// Start position: earliest, latest, a date or time (2026-01-31, 2026-01-31T12:00:00+01:00; UTC
    /// by default), a duration ago (15m, 2h, 7d), or @MILLISECONDS since 1970 [default: latest]
    #[arg(long, value_name = "WHERE", allow_hyphen_values = true)]
    from: Option<SubscriptionStart>,
    /// Copy each matching record to this queue exactly once, instead of serving one consumer
    #[arg(long)]
    queue: Option<String>,
    /// With --queue: start at this offset in each existing partition
    #[arg(long, value_name = "OFFSET", requires = "queue", conflicts_with = "from")]
    start_offset: Option<u64>,
    /// Succeed if the subscription already exists with the same pattern, filter and queue
    #[arg(long)]
    if_not_exists: bool,
}

/// Arguments of `subscription skip`.
#[derive(Debug, Args)]
pub struct SkipArgs {
    /// Subscription name
    subscription: String,
    /// Topic of the record
    #[arg(long)]
    topic: String,
    /// Partition of the record
    #[arg(long)]
    partition: u32,
    /// Offset of the record, as `subscription describe` shows it
    #[arg(long)]
    offset: u64,
}

/// Runs a `kontiki subscription` subcommand.
pub(super) async fn run(
    command: SubscriptionCommand,
    globals: &Globals,
) -> Result<(), CommandError> {
    let admin = globals.client()?.admin();
    let json = globals.is_json();
    match command {
        SubscriptionCommand::Create(args) => create(&admin, args, json).await,
        SubscriptionCommand::List { prefix, lag } => list(&admin, prefix, lag, json).await,
        SubscriptionCommand::Describe { subscription } => {
            describe(&admin, subscription, json).await
        }
        SubscriptionCommand::Skip(args) => skip(&admin, args, json).await,
        SubscriptionCommand::SetOwner { subscription, owner } => {
            let mut request = v1::SetFeedOwnerRequest::default();
            (request.subscription, request.user) = (subscription.clone(), owner.clone());
            admin.set_feed_owner(request).await?;
            let text = format!("Subscription {subscription} now belongs to {owner}");
            print_result(json, &text, || json!({ "subscription": subscription, "owner": owner }))
        }
        SubscriptionCommand::Delete { subscription } => {
            let request = v1::DeleteSubscriptionRequest { subscription: subscription.clone() };
            admin.delete_subscription(request).await?;
            let text = format!("Deleted subscription {subscription}");
            print_result(json, &text, || json!({ "subscription": subscription }))
        }
    }
}

async fn create(admin: &Admin, args: CreateArgs, json: bool) -> Result<(), CommandError> {
    let CreateArgs { subscription, pattern, which, from, queue, start_offset, if_not_exists } =
        args;
    let request = v1::CreateSubscriptionRequest {
        subscription: subscription.clone(),
        pattern,
        syntax: which.syntax.wire().into(),
        filter: which.filter().map(|filter| v1::ContentFilter { filter: Some(filter) }),
        from: from.map(|from| v1::StartAt { at: Some(from.0) }),
        if_not_exists,
    };
    if let Some(queue) = queue {
        let mut feed = v1::CreateFeedRequest::default();
        (feed.subscription, feed.queue, feed.start_offset) = (Some(request), queue, start_offset);
        admin.create_feed(feed).await?;
    } else {
        admin.create_subscription(request).await?;
    }
    let text = format!("{} subscription {subscription}", create_verb(false, if_not_exists));
    print_result(json, &text, || json!({ "subscription": subscription }))
}

async fn skip(admin: &Admin, args: SkipArgs, json: bool) -> Result<(), CommandError> {
    let SkipArgs { subscription, topic, partition, offset } = args;
    let mut request = v1::SkipFeedRecordRequest::default();
    request.subscription.clone_from(&subscription);
    request.topic.clone_from(&topic);
    (request.partition, request.offset) = (partition, offset);
    admin.skip_feed_record(request).await?;
    let text = format!("Skipped record {topic}/{partition}/{offset} for {subscription}");
    print_result(json, &text, || {
        json!({
            "subscription": subscription,
            "topic": topic,
            "partition": partition,
            "offset": offset,
        })
    })
}

async fn describe(admin: &Admin, subscription: String, json: bool) -> Result<(), CommandError> {
    let mut request = v1::DescribeFeedRequest::default();
    request.subscription.clone_from(&subscription);
    let feed = admin.describe_feed(request).await?;
    let lag = |one: &v1::FeedPartition| {
        one.lag.unwrap_or_else(|| one.end_offset.saturating_sub(one.offset))
    };
    if json {
        let partitions = feed.partitions.iter().map(|one| {
            json!({
                "topic": one.topic,
                "partition": one.partition,
                "offset": one.offset,
                "end_offset": one.end_offset,
                "lag": lag(one),
                "missed": one.missed,
                "error": (!one.error.is_empty()).then_some(&one.error),
            })
        });
        return output::json(&json!({
            "subscription": subscription,
            "pattern": feed.pattern,
            "queue": feed.queue,
            "owner": (!feed.owner.is_empty()).then_some(&feed.owner),
            "partitions": partitions.collect::<Vec<_>>(),
        }));
    }
    let (pattern, queue) = (&feed.pattern, &feed.queue);
    output::line(&format!("Subscription {subscription} copies {pattern} to queue {queue}"))?;
    if !feed.owner.is_empty() {
        output::line(&format!("Owner: {}", feed.owner))?;
    }
    let rows = feed.partitions.iter().map(|one| {
        let numbers = [one.partition.into(), one.offset, one.end_offset, lag(one)];
        let mut row = vec![one.topic.clone()];
        row.extend(numbers.map(|number: u64| number.to_string()));
        row.push(if one.error.is_empty() { "-".to_owned() } else { one.error.clone() });
        row
    });
    let head = ["TOPIC", "PARTITION", "OFFSET", "END", "LAG", "ERROR"];
    output::table(&head, &rows.collect::<Vec<_>>())?;
    for one in feed.partitions.iter().filter(|one| one.missed > 0) {
        let (records, topic) = (output::counted(one.missed, "record"), &one.topic);
        output::line(&format!(
            "Retention deleted {records} of {topic}/{} that the feed had not copied",
            one.partition
        ))?;
    }
    Ok(())
}

async fn list(admin: &Admin, prefix: String, lag: bool, json: bool) -> Result<(), CommandError> {
    let mut durable: Vec<Durable> = Vec::new();
    let mut after = String::new();
    let (ephemeral, unresponsive) = loop {
        let request = v1::ListSubscriptionsRequest { prefix: prefix.clone(), after, limit: 0, lag };
        let page = admin.list_subscriptions(request).await?;
        durable.extend(page.durable);
        match durable.last() {
            Some(last) if page.more => after = last.subscription.clone(),
            Some(_) | None => break (page.ephemeral, page.silent_nodes),
        }
    };
    if json {
        let document = json!({
            "durable": durable.iter().map(|one| durable_json(one, lag)).collect::<Vec<_>>(),
            "ephemeral": ephemeral.iter().map(open_json).collect::<Vec<_>>(),
            "silent_nodes": unresponsive,
        });
        return output::json(&document);
    }
    let mut rows = Vec::new();
    for one in &durable {
        let lag_cell = if lag { one.lag.to_string() } else { "-".to_owned() };
        let (node, counts) = match &one.attached {
            Some(open) => (open.node_id.to_string(), counts(open)),
            None => ("-".to_owned(), ["-"; 3].map(str::to_owned)),
        };
        let filter = filter_text(one.filter.as_ref());
        rows.push(row(&one.subscription, &one.pattern, filter, [node, lag_cell], counts));
    }
    for open in &ephemeral {
        let (node, filter) = (open.node_id.to_string(), filter_text(open.filter.as_ref()));
        rows.push(row("-", &open.pattern, filter, [node, "-".to_owned()], counts(open)));
    }
    let head = ["NAME", "PATTERN", "FILTER", "NODE", "LAG", "MATCHED", "UNMATCHED", "ERRORS"];
    output::table(&head, &rows)?;
    if !unresponsive.is_empty() {
        let nodes = output::list(&unresponsive);
        output::line(&format!("warning: the list is incomplete: nodes {nodes} did not respond"))?;
    }
    Ok(())
}

fn row(
    name: &str,
    pattern: &str,
    filter: String,
    [node, lag]: [String; 2],
    counts: [String; 3],
) -> Vec<String> {
    let mut row = vec![name.to_owned(), pattern.to_owned(), filter, node, lag];
    row.extend(counts);
    row
}

fn counts(open: &Open) -> [String; 3] {
    [open.matched, open.unmatched, open.filter_errors].map(|count| count.to_string())
}

pub(super) fn filter_text(filter: Option<&v1::ContentFilter>) -> String {
    match filter.and_then(|filter| filter.filter.as_ref()) {
        None => "-".to_owned(),
        Some(Filter::Cel(text) | Filter::PolicyOnHeaders(text) | Filter::PolicyOnBody(text)) => {
            text.split_whitespace().collect::<Vec<_>>().join(" ")
        }
    }
}

pub(super) fn filter_json(filter: Option<&v1::ContentFilter>) -> Value {
    match filter.and_then(|filter| filter.filter.as_ref()) {
        None => Value::Null,
        Some(Filter::Cel(text)) => json!({ "cel": text }),
        Some(Filter::PolicyOnHeaders(text)) => json!({ "policy_on_headers": text }),
        Some(Filter::PolicyOnBody(text)) => json!({ "policy_on_body": text }),
    }
}

fn open_json(open: &Open) -> Value {
    json!({
        "node_id": open.node_id,
        "pattern": open.pattern,
        "syntax": open.syntax().as_str_name(),
        "filter": filter_json(open.filter.as_ref()),
        "since_ms": open.since_ms,
        "matched": open.matched,
        "unmatched": open.unmatched,
        "filter_errors": open.filter_errors,
    })
}

fn durable_json(one: &Durable, lag: bool) -> Value {
    let from = match one.from.as_ref().and_then(|from| from.at) {
        Some(At::Earliest(_)) => json!("earliest"),
        Some(At::Latest(_)) => json!("latest"),
        Some(At::TimestampMs(ms)) => json!(format!("@{ms}")),
        None => Value::Null,
    };
    let mut document = json!({
        "subscription": one.subscription,
        "pattern": one.pattern,
        "syntax": one.syntax().as_str_name(),
        "filter": filter_json(one.filter.as_ref()),
        "from": from,
        "created_ms": one.created_ms,
        "attached": one.attached.as_ref().map(open_json),
    });
    if lag {
        let partitions = one.partitions.iter().map(|partition| {
            json!({
                "topic": partition.topic,
                "partition": partition.partition,
                "position": partition.position,
                "high_watermark": partition.high_watermark,
                "lag": partition.lag,
                "error": partition.error.as_ref().map(|error| error.message.clone()),
            })
        });
        document["lag"] = json!(one.lag);
        document["partitions"] = partitions.collect();
    }
    document
}
