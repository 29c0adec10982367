//! `kontiki queue`: manages queues, and sends, receives, settles and peeks at messages.

mod describe;
mod inspect;
mod list;
mod print;
mod processing;
mod redrive;
mod send;

use clap::{Args, Subcommand};
use kontiki_client::{Admin, v1};
use serde_json::json;

use self::print::{message_json, print_message};
use super::conversion::ConversionArgs;
use super::globals::ms;
use super::output::{self, counted, line};
use super::settings::queue_help;
use super::topic::{create_verb, print_result, setting, setting_rows};
use super::{CommandError, Globals, moves};

/// Subcommands of `kontiki queue`.
#[derive(Debug, Subcommand)]
pub enum QueueCommand {
    /// Create a queue
    #[command(after_long_help = queue_help())]
    Create(CreateArgs),
    /// List queues and their message counts; a count is shown as ? if the queue's leader did not
    /// respond
    List {
        /// List only names that start with this prefix
        #[arg(long, default_value = "")]
        prefix: String,
    },
    /// Show a queue's message counts and settings
    Describe {
        /// Queue name
        queue: String,
        /// Also show the settings that have their defaults [default: only in a pipe or file]
        #[arg(long)]
        all: bool,
    },
    /// Change a queue's settings
    #[command(after_long_help = queue_help())]
    Alter(AlterArgs),
    /// Delete a queue and all its messages
    Delete {
        /// Queue name
        queue: String,
    },
    /// Delete all messages from a queue; by default, leased messages are kept
    ///
    /// Also deletes the dead letters whose target is missing or full.
    Purge {
        /// Queue name
        queue: String,
    },
    /// Move a queue to another shard
    ///
    /// Clients notice a short pause; consumers and receipts stay valid. Waits for the move, and
    /// exits with status 4 if it is canceled. Interrupting the command does not cancel the move.
    Move(moves::QueueMoveArgs),
    /// Move messages to another queue, or from a dead-letter queue back to their source queues
    ///
    /// Messages keep their due and expiry times. The command fails if a selected message cannot be
    /// moved, for example because it is leased.
    ///
    /// Only one redrive can run on a queue at a time. Interrupting the command cancels the redrive,
    /// unless it was started with --detach.
    Redrive(redrive::RedriveArgs),
    /// List a queue's recent redrives, newest first
    Redrives {
        /// Queue name
        queue: String,
    },
    /// Cancel a redrive; messages that were already moved are not moved back
    RedriveCancel {
        /// Queue name
        queue: String,
        /// Redrive id, as shown by `queue redrives`
        #[arg(value_name = "ID")]
        redrive: u64,
    },
    /// Send a message, or each line of standard input
    Send(send::SendArgs),
    /// Receive messages; each is redelivered unless acknowledged or rejected before its lease
    /// expires
    Receive(ReceiveArgs),
    /// Acknowledge messages, removing them from the queue
    Ack(AckArgs),
    /// Release leased messages for redelivery
    Release(ReleaseArgs),
    /// Reject messages: move them to the dead-letter queue, or keep them if there is none
    Reject(RejectArgs),
    /// Extend the leases of received messages
    Extend(ExtendArgs),
    /// Show messages without leasing them, oldest first
    Peek(inspect::PeekArgs),
    /// Count a queue's messages by dead-letter reason and origin, without leasing them
    ///
    /// With --output json, each group has a filter that selects it in `queue peek` and
    /// `queue redrive`.
    Summary(inspect::SummaryArgs),
    /// Delete messages by their ids, even if they are leased
    DeleteMessages(inspect::DeleteArgs),
}

/// Arguments of `queue create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// Queue name, any text of up to 1,024 bytes; generated if omitted
    #[arg(default_value = "", hide_default_value = true)]
    queue: String,
    /// Queue setting; --help lists all settings (repeatable)
    #[arg(long, value_name = "NAME=VALUE", value_parser = setting)]
    set: Vec<(String, String)>,
    /// Succeed if the queue already exists with the same settings
    #[arg(long)]
    if_not_exists: bool,
    /// Validate the request without creating the queue
    #[arg(long = "dry-run")]
    validate_only: bool,
}

/// Arguments of `queue alter`.
#[derive(Debug, Args)]
#[command(arg_required_else_help = true)]
pub struct AlterArgs {
    /// Queue name
    queue: String,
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

/// Arguments of `queue receive`.
#[derive(Debug, Args)]
pub struct ReceiveArgs {
    /// Queue name
    queue: String,
    /// Maximum number of messages
    #[arg(long = "count", default_value_t = 1, value_name = "NUMBER")]
    max: u32,
    /// Time to wait for the first message, at most 60s
    #[arg(long = "wait", value_name = "DURATION")]
    #[arg(default_value_t = 0, value_parser = ms::<u32>)]
    wait_ms: u32,
    /// Lease duration, such as 5min (0: the queue's lease_ms)
    #[arg(long = "lease", value_name = "DURATION")]
    #[arg(default_value_t = 0, value_parser = ms::<u64>)]
    lease_ms: u64,
    /// Consumer id, for exclusive and single-active-consumer queues
    #[arg(long, default_value = "", hide_default_value = true, value_name = "ID")]
    consumer: String,
    /// Consumer priority; consumers with a higher priority receive messages first
    #[arg(long, default_value_t = 0, allow_negative_numbers = true, value_name = "NUMBER")]
    priority: i32,
    /// Id that makes retries safe: the same id within 5 minutes returns the same messages
    #[arg(long, value_name = "ID")]
    attempt_id: Option<String>,
    /// Acknowledge the messages immediately after printing them
    #[arg(long)]
    ack: bool,
    #[command(flatten)]
    conversion: ConversionArgs,
}

/// Arguments that identify leased messages.
#[derive(Debug, Args)]
pub struct SettleArgs {
    /// Queue name
    queue: String,
    /// Receipts of the messages, as printed by `queue receive`
    #[arg(required = true)]
    receipts: Vec<String>,
}

/// Arguments of `queue ack`.
#[derive(Debug, Args)]
pub struct AckArgs {
    #[command(flatten)]
    which: SettleArgs,
    /// Acknowledge even if the lease has expired, and even if another consumer now has the message;
    /// not supported for FIFO queues
    #[arg(long)]
    even_if_ended: bool,
}

/// Arguments of `queue release`.
#[derive(Debug, Args)]
pub struct ReleaseArgs {
    #[command(flatten)]
    which: SettleArgs,
    /// Delay redelivery by this duration, such as 30s
    #[arg(long = "delay", value_name = "DURATION")]
    #[arg(value_parser = ms::<u64>)]
    delay_ms: Option<u64>,
    /// Count the delivery as a failed attempt
    #[arg(long)]
    failed: bool,
    /// Do not count the delivery as an attempt, because processing never started
    #[arg(long, conflicts_with = "failed")]
    unattempted: bool,
    /// Error class, which selects the queue's backoff.class.NAME setting
    #[arg(long, default_value = "", hide_default_value = true, requires = "failed")]
    error_class: String,
    /// Error text, added as a header if the message is dead-lettered
    #[arg(long, default_value = "", hide_default_value = true, value_name = "TEXT")]
    #[arg(requires = "failed")]
    error: String,
}

/// Arguments of `queue reject`.
#[derive(Debug, Args)]
pub struct RejectArgs {
    #[command(flatten)]
    which: SettleArgs,
    /// Error text, added as a header if the message is dead-lettered
    #[arg(long, default_value = "", hide_default_value = true, value_name = "TEXT")]
    error: String,
    /// Error class (a name for the type of failure) to record with the rejection
    #[arg(long, default_value = "", hide_default_value = true)]
    error_class: String,
}

/// Arguments of `queue extend`.
#[derive(Debug, Args)]
pub struct ExtendArgs {
    #[command(flatten)]
    which: SettleArgs,
    /// New lease duration, measured from now, such as 5min
    #[arg(long = "lease", value_name = "DURATION")]
    #[arg(value_parser = ms::<u64>)]
    lease_ms: u64,
}

/// Runs a `kontiki queue` subcommand.
pub(super) async fn run(command: QueueCommand, globals: &Globals) -> Result<(), CommandError> {
    let client = globals.client()?;
    let admin = client.admin();
    let json = globals.is_json();
    match command {
        QueueCommand::Create(args) => create(&admin, args, json).await,
        QueueCommand::List { prefix } => list::run(&admin, prefix, json).await,
        QueueCommand::Describe { queue, all } => describe::run(&client, queue, all, json).await,
        QueueCommand::Alter(args) => alter(&admin, args, json).await,
        QueueCommand::Delete { queue } => {
            admin.delete_queue(v1::DeleteQueueRequest { queue: queue.clone() }).await?;
            print_result(json, &format!("Deleted queue {queue}"), || json!({ "queue": queue }))
        }
        QueueCommand::Purge { queue } => {
            let request = v1::PurgeQueueRequest { queue: queue.clone() };
            let removed = admin.purge_queue(request).await?.removed;
            let text = format!("Purged {} from queue {queue}", counted(removed, "message"));
            print_result(json, &text, || json!({ "queue": queue, "removed": removed }))
        }
        QueueCommand::Move(args) => moves::queue(&admin, args, json).await,
        QueueCommand::Redrive(args) => redrive::run(&admin, args, json).await,
        QueueCommand::Redrives { queue } => redrive::list(&admin, queue, json).await,
        QueueCommand::RedriveCancel { queue, redrive } => {
            redrive::cancel(&admin, queue, redrive, json).await
        }
        QueueCommand::Send(args) => send::run(&admin, args, json).await,
        QueueCommand::Receive(args) => {
            receive(&args.conversion.apply(&client).admin(), args, json).await
        }
        QueueCommand::Ack(AckArgs { which, even_if_ended }) => {
            let SettleArgs { queue, receipts } = which;
            let request = v1::AcknowledgeRequest { queue, receipts, even_if_ended };
            print_settled(admin.acknowledge(request).await?, json)
        }
        QueueCommand::Release(args) => {
            let ReleaseArgs { which, delay_ms, failed, unattempted, error_class, error } = args;
            let SettleArgs { queue, receipts } = which;
            let request = v1::ReleaseRequest {
                queue,
                receipts,
                delay_ms,
                failed,
                error_class,
                error,
                unattempted,
            };
            print_settled(admin.release(request).await?, json)
        }
        QueueCommand::Reject(RejectArgs { which, error, error_class }) => {
            let SettleArgs { queue, receipts } = which;
            let request = v1::RejectRequest { queue, receipts, error, error_class };
            print_settled(admin.reject(request).await?, json)
        }
        QueueCommand::Extend(ExtendArgs { which, lease_ms }) => {
            let SettleArgs { queue, receipts } = which;
            print_settled(
                admin.extend(v1::ExtendRequest { queue, receipts, lease_ms }).await?,
                json,
            )
        }
        QueueCommand::Peek(args) => inspect::peek(&client, args, json).await,
        QueueCommand::Summary(args) => inspect::summary(&admin, args, json).await,
        QueueCommand::DeleteMessages(args) => inspect::delete(&admin, args, json).await,
    }
}

async fn create(admin: &Admin, args: CreateArgs, json: bool) -> Result<(), CommandError> {
    let CreateArgs { queue, set, if_not_exists, validate_only } = args;
    let settings = set.into_iter().collect();
    let request = v1::CreateQueueRequest { queue, settings, validate_only, if_not_exists };
    let v1::CreateQueueResponse { queue_id, queue } = admin.create_queue(request).await?;
    let text = format!("{} queue {queue}", create_verb(validate_only, if_not_exists));
    let document = || json!({ "queue": queue, "queue_id": queue_id, "dry_run": validate_only });
    print_result(json, &text, document)
}

async fn alter(admin: &Admin, args: AlterArgs, json: bool) -> Result<(), CommandError> {
    let AlterArgs { queue, set, reset, validate_only } = args;
    if set.is_empty() && reset.is_empty() {
        return Err(CommandError::usage(
            "nothing to change: specify --set NAME=VALUE or --reset NAME",
        ));
    }
    let set = set.into_iter().collect();
    let request = v1::AlterQueueRequest { queue: queue.clone(), set, reset, validate_only };
    let settings = admin.alter_queue(request).await?.settings;
    if json {
        return output::json(
            &json!({ "queue": queue, "settings": settings, "dry_run": validate_only }),
        );
    }
    output::table(&["SETTING", "VALUE"], &setting_rows(&settings))?;
    output::dry_run_notice(validate_only);
    Ok(())
}

async fn receive(admin: &Admin, args: ReceiveArgs, json: bool) -> Result<(), CommandError> {
    let ReceiveArgs { queue, max, wait_ms, lease_ms, consumer, priority, attempt_id, ack, .. } =
        args;
    let request = v1::ReceiveRequest {
        queue: queue.clone(),
        max_messages: max,
        lease_ms,
        wait_ms,
        consumer,
        priority,
        ..Default::default()
    };
    let messages = match attempt_id {
        None => admin.receive(request).await?.messages,
        Some(attempt_id) => {
            let request = v1::ReceiveAttemptRequest { receive: Some(request), attempt_id };
            admin.receive_attempt(request).await?.messages
        }
    };
    if json {
        output::json(&messages.iter().map(message_json).collect())?;
    } else {
        for message in &messages {
            print_message(message)?;
        }
    }
    if ack && !messages.is_empty() {
        let receipts = messages.into_iter().map(|message| message.receipt).collect();
        let response = admin
            .acknowledge(v1::AcknowledgeRequest { queue, receipts, even_if_ended: false })
            .await?;
        if let Some(error) = response.results.into_iter().find_map(|result| result.error) {
            return Err(kontiki_client::Error::from(error).into());
        }
    }
    Ok(())
}

fn print_settled(response: v1::SettleResponse, json: bool) -> Result<(), CommandError> {
    let mut failed = None;
    let mut rows = Vec::new();
    for result in response.results {
        let outcome = result.error.as_ref().map_or("done", |error| error.message.as_str());
        rows.push((result.receipt, outcome.to_owned()));
        failed = failed.or(result.error);
    }
    if json {
        let rows =
            rows.iter().map(|(receipt, outcome)| json!({ "receipt": receipt, "outcome": outcome }));
        output::json(&rows.collect())?;
    } else {
        for (receipt, outcome) in rows {
            line(&format!("{receipt}  {outcome}"))?;
        }
    }
    failed.map_or(Ok(()), |error| Err(kontiki_client::Error::from(error).into()))
}
