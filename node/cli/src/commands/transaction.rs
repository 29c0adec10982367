//! `kontiki transaction`: lists, describes and decides units of work and Kafka transactions.

use std::time::SystemTime;

use chrono::{DateTime, SecondsFormat};
use clap::{ArgGroup, Args, Subcommand};
use kontiki_client::transactions::Decision;
use kontiki_client::{Client, v1};
use serde_json::{Map, Value, json};

use super::output::{self, format_duration, line};
use super::topic::print_result;
use super::{CommandError, Globals};

/// Subcommands of `kontiki transaction`.
#[derive(Debug, Subcommand)]
pub enum TransactionCommand {
    /// List unfinished units of work and Kafka transactions, oldest first
    #[command(after_long_help = "\
NAME is the idempotency key of a unit of work, or a Kafka transactional id.

Examples:
  kontiki transaction list
  kontiki transaction list --prepared --prefix billing- --output json")]
    List {
        /// List only idempotency keys and transactional ids that start with this prefix
        #[arg(long, default_value = "", hide_default_value = true)]
        prefix: String,
        /// List only prepared units of work, which wait for a commit or an abort
        #[arg(long)]
        prepared: bool,
    },
    /// Show a transaction, or the state of an idempotency key
    Describe(DescribeArgs),
    /// Commit a prepared unit of work
    #[command(after_long_help = "\
If the unit is part of a two-phase commit, check first that the other database has committed it. A
commit cannot be undone. Repeating it succeeds.

Example:
  kontiki transaction commit 000000027c1e5a90d3b84f6621aa09ce")]
    Commit {
        /// Transaction id, as shown by `transaction list`
        id: String,
    },
    /// Abort a unit of work or a Kafka transaction that is not yet decided
    #[command(after_long_help = "\
The writes are discarded, and the leases, offsets and idempotency key are freed. If a unit is part
of a two-phase commit, check first that the other database has not committed it and no longer can.
An abort cannot be undone. Repeating it succeeds.

Example:
  kontiki transaction abort 000000027c1e5a90d3b84f6621aa09ce")]
    Abort {
        /// Transaction id, as shown by `transaction list`
        id: String,
    },
}

/// Arguments of `transaction describe`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
A finished unit of work is stored only briefly, unless it was prepared. Its idempotency key shows
for longer that it has committed. If the transaction or key is not stored, the exit status is 3.

Examples:
  kontiki transaction describe 000000027c1e5a90d3b84f6621aa09ce
  kontiki transaction describe --key order-17")]
#[command(group(ArgGroup::new("subject").required(true)))]
pub struct DescribeArgs {
    /// Transaction id, as shown by `transaction list`
    #[arg(group = "subject")]
    id: Option<String>,
    /// Show this idempotency key instead: its unit of work, and whether that has committed
    #[arg(long, group = "subject", allow_hyphen_values = true)]
    key: Option<String>,
}

/// Runs a `kontiki transaction` subcommand.
pub(super) async fn run(
    command: TransactionCommand,
    globals: &Globals,
) -> Result<(), CommandError> {
    let (client, json) = (globals.client()?, globals.is_json());
    match command {
        TransactionCommand::List { prefix, prepared } => {
            list(&client, &prefix, prepared, json).await
        }
        TransactionCommand::Describe(DescribeArgs { key: Some(key), .. }) => {
            describe_key(&client, &key, json).await
        }
        TransactionCommand::Describe(DescribeArgs { id, key: None }) => {
            let transaction = client.describe_transaction(&id.unwrap_or_default()).await?;
            if json {
                return output::json(&transaction_json(&transaction));
            }
            description(&transaction, now_ms()).iter().try_for_each(|text| line(text))
        }
        TransactionCommand::Commit { id } => {
            let transaction = client.decide_transaction(&id, Decision::Commit).await?;
            let text = format!("Committed transaction {id}");
            print_result(json, &text, || transaction_json(&transaction))
        }
        TransactionCommand::Abort { id } => {
            let transaction = client.decide_transaction(&id, Decision::Abort).await?;
            let text = format!("Aborted transaction {id}");
            print_result(json, &text, || transaction_json(&transaction))
        }
    }
}

async fn list(
    client: &Client,
    prefix: &str,
    only_prepared: bool,
    json: bool,
) -> Result<(), CommandError> {
    let mut transactions = if only_prepared {
        client.list_prepared(prefix).await?
    } else {
        client.list_transactions(prefix).await?
    };
    transactions.sort_by_key(|transaction| transaction.started_ms);
    if json {
        return output::json(&transactions.iter().map(transaction_json).collect());
    }
    let now_ms = now_ms();
    let rows: Vec<_> = transactions.iter().map(|transaction| row(transaction, now_ms)).collect();
    output::table(&["ID", "KIND", "STATE", "AGE", "SHARDS", "NAME"], &rows)
}

async fn describe_key(client: &Client, name: &str, json: bool) -> Result<(), CommandError> {
    let Some(key) = client.describe_key(name).await? else {
        return Err(CommandError::not_found(format!(
            "idempotency key {name:?} does not exist: no unit of work has committed it, or it has \
             expired"
        )));
    };
    if json {
        let mut object = Map::new();
        object.insert("key".to_owned(), json!(name));
        object.insert("transaction_id".to_owned(), json!(key.transaction_id));
        object.insert("committed".to_owned(), json!(key.committed));
        object.insert("expires_ms".to_owned(), json!(key.committed.then_some(key.expires_ms)));
        output::put_bytes(&mut object, "result", key.committed.then_some(&key.result[..]));
        return output::json(&Value::Object(object));
    }
    let id = &key.transaction_id;
    if !key.committed {
        return line(&format!("{name}: held by unfinished transaction {id}"));
    }
    line(&format!("{name}: committed by transaction {id}"))?;
    line(&format!("expires: {}", format_time(key.expires_ms)))?;
    if !key.result.is_empty() {
        line(&format!("result: {}", String::from_utf8_lossy(&key.result)))?;
    }
    Ok(())
}

fn kind(transaction: &v1::TransactionDescription) -> &'static str {
    if transaction.producer_id.is_some() { "kafka" } else { "unit" }
}

fn state(transaction: &v1::TransactionDescription) -> String {
    transaction.state().as_str_name().trim_start_matches("TRANSACTION_STATE_").to_lowercase()
}

fn age(transaction: &v1::TransactionDescription, now_ms: i64) -> String {
    format_duration(now_ms.saturating_sub(transaction.started_ms))
}

fn row(transaction: &v1::TransactionDescription, now_ms: i64) -> Vec<String> {
    let name = if transaction.name.is_empty() { "-" } else { transaction.name.as_str() };
    vec![
        transaction.transaction_id.clone(),
        kind(transaction).to_owned(),
        state(transaction),
        age(transaction, now_ms),
        output::list(&transaction.shards),
        name.to_owned(),
    ]
}

/// Returns the lines of `transaction describe`, not yet escaped.
fn description(transaction: &v1::TransactionDescription, now_ms: i64) -> Vec<String> {
    let (id, name) = (&transaction.transaction_id, &transaction.name);
    let mut lines = vec![format!("{id}: {}, kind {}", state(transaction), kind(transaction))];
    match transaction.producer_id {
        Some(producer) => {
            lines.push(format!("transactional id: {name}"));
            lines.push(format!("producer: {producer}, epoch {}", transaction.producer_epoch));
        }
        None if name.is_empty() => {}
        None => lines.push(format!("idempotency key: {name}")),
    }
    let started = format_time(transaction.started_ms);
    lines.push(format!("started: {started} ({} ago)", age(transaction, now_ms)));
    lines.extend(transaction.deadline_ms.map(|ms| format!("deadline: {}", format_time(ms))));
    lines.push(format!("shards: {}", output::list(&transaction.shards)));
    if !transaction.partitions.is_empty() {
        let named = |at: &v1::TopicPartition| format!("{}/{}", at.topic, at.partition);
        let partitions: Vec<String> = transaction.partitions.iter().map(named).collect();
        lines.push(format!("partitions: {}", partitions.join(" ")));
    }
    lines
}

fn transaction_json(transaction: &v1::TransactionDescription) -> Value {
    let at = |at: &v1::TopicPartition| json!({ "topic": at.topic, "partition": at.partition });
    json!({
        "transaction_id": transaction.transaction_id,
        "kind": kind(transaction),
        "name": transaction.name,
        "state": state(transaction),
        "started_ms": transaction.started_ms,
        "deadline_ms": transaction.deadline_ms,
        "shards": transaction.shards,
        "producer_id": transaction.producer_id,
        "producer_epoch": transaction.producer_id.and(Some(transaction.producer_epoch)),
        "partitions": transaction.partitions.iter().map(at).collect::<Value>(),
    })
}

/// Formats milliseconds since 1970 as a time in UTC.
fn format_time(ms: i64) -> String {
    let time = DateTime::from_timestamp_millis(ms);
    time.map_or_else(|| format!("@{ms}"), |time| time.to_rfc3339_opts(SecondsFormat::Secs, true))
}

fn now_ms() -> i64 {
    let elapsed = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open_unit() -> v1::TransactionDescription {
        let mut transaction = v1::TransactionDescription::default();
        transaction.set_state(v1::TransactionState::Open);
        transaction.transaction_id = "ab".to_owned();
        (transaction.started_ms, transaction.deadline_ms) = (1_000, Some(601_000));
        transaction.shards = vec![1, 3];
        transaction
    }

    #[test]
    fn a_unit_has_no_producer_and_may_have_no_name() {
        let unit = open_unit();
        assert_eq!(row(&unit, 6_000), ["ab", "unit", "open", "5 s", "1,3", "-"]);
        assert!(transaction_json(&unit)["producer_epoch"].is_null());
        // The local clock may be behind the cluster's.
        assert_eq!(description(&unit, 0)[1], "started: 1970-01-01T00:00:01Z (0 s ago)");
    }

    #[test]
    fn a_kafka_transaction_shows_its_producer_and_partitions() {
        let mut transaction = open_unit();
        transaction.name = "billing-0".to_owned();
        (transaction.producer_id, transaction.producer_epoch) = (Some(0), 4);
        transaction.partitions = vec![v1::TopicPartition { topic: "sums".into(), partition: 2 }];
        let expected = [
            "ab: open, kind kafka",
            "transactional id: billing-0",
            "producer: 0, epoch 4",
            "started: 1970-01-01T00:00:01Z (3 min ago)",
            "deadline: 1970-01-01T00:10:01Z",
            "shards: 1,3",
            "partitions: sums/2",
        ];
        assert_eq!(description(&transaction, 181_000), expected);
        let document = transaction_json(&transaction);
        assert_eq!(document["producer_epoch"], 4);
        assert_eq!(document["partitions"], json!([{ "topic": "sums", "partition": 2 }]));
    }
}
