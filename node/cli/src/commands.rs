//! Client commands for topics, queues, exchanges, subscriptions, groups, transactions, access and
//! the cluster. They use the client library and share only the formats of settings and schemas with
//! the server. `sim` is the exception: it runs the separate simulation program.
//!
//! The top-level parser flattens [`GlobalArgs`] and [`ClientCommand`] into its own arguments and
//! calls [`run`].

mod access;
mod apply;
mod backup;
mod bodies;
mod cluster;
mod confirmation;
mod consume;
mod conversion;
mod diagnose;
pub mod discovery;
mod error;
mod event;
mod exchange;
mod globals;
mod grace;
mod group;
mod key;
mod lines;
mod link;
mod lookup;
mod message;
mod moves;
mod output;
mod position;
mod produce;
mod profile;
mod publish;
mod queue;
mod raw_json;
mod recover;
mod requests;
mod schema;
mod security;
mod settings;
mod sim;
mod subscribe;
mod subscription;
mod topic;
mod tracking;
mod transaction;

use clap::Subcommand;

use crate::invocation::Invocation;

pub use error::CommandError;
pub use globals::{GlobalArgs, Globals, Output, bytes, ms};
pub use key::{KeyCommand, run as manage_keys};
pub use output::print;
pub use profile::{ProfileCommand, run as manage_profiles};
pub use recover::{RecoverArgs, run as recover};
pub use settings::print_tables as print_setting_tables;
pub use sim::{SimArgs, run as simulate};

/// Subcommands that connect to a cluster.
#[derive(Debug, Subcommand)]
pub enum ClientCommand {
    /// Manage topics
    #[command(subcommand)]
    Topic(topic::TopicCommand),
    /// Manage queues, and send, receive and acknowledge messages
    #[command(subcommand)]
    Queue(queue::QueueCommand),
    /// Manage exchanges, which route messages to queues
    #[command(subcommand)]
    Exchange(exchange::ExchangeCommand),
    /// Bind a queue or an exchange to an exchange
    Bind(exchange::BindArgs),
    /// Remove a binding
    Unbind(exchange::BindArgs),
    /// Publish a message, or each line of standard input, to an exchange
    Publish(publish::PublishArgs),
    /// Send a request to a queue and wait for the reply
    Request(requests::RequestArgs),
    /// Reply to a request
    Reply(requests::ReplyArgs),
    /// Produce records to a topic from standard input or a file
    Produce(produce::ProduceArgs),
    /// Consume records from a topic
    Consume(consume::ConsumeArgs),
    /// Consume records from all topics that match a pattern, with an optional filter
    Subscribe(subscribe::SubscribeArgs),
    /// Manage durable subscriptions and list active subscriptions
    #[command(subcommand)]
    Subscription(subscription::SubscriptionCommand),
    /// Manage the schema registry: schemas, their compatibility, and converters
    #[command(subcommand)]
    Schema(schema::SchemaCommand),
    /// Manage consumer groups
    #[command(subcommand)]
    Group(group::GroupCommand),
    /// Inspect, commit and abort units of work and Kafka transactions
    #[command(subcommand)]
    Transaction(transaction::TransactionCommand),
    /// Append to, read and manage the streams of an event store
    Event(event::EventArgs),
    /// Show what happened to a message, record or event
    Where(tracking::WhereArgs),
    Apply(apply::ApplyArgs),
    Export(apply::ExportArgs),
    /// Show the queues, groups, subscriptions and transactions that need attention
    Diagnose(diagnose::DiagnoseArgs),
    /// Inspect and manage the cluster's nodes and shards
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Manage users and their credentials
    #[command(subcommand)]
    User(access::UserCommand),
    /// Manage roles
    #[command(subcommand)]
    Role(access::RoleCommand),
    /// Manage access rules
    #[command(subcommand)]
    Rule(access::RuleCommand),
    /// Back up the cluster to a directory or S3, or restore a backup
    ///
    /// TARGET is a directory or s3://BUCKET/PREFIX. For S3 and compatible stores, the credentials,
    /// region and endpoint are read from AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and
    /// AWS_ENDPOINT_URL.
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    /// Show or end the period in which restored or promoted data does not expire
    #[command(subcommand)]
    Grace(grace::GraceCommand),
    /// Migrate from Kafka, push messages to URLs, or keep a standby cluster
    #[command(subcommand)]
    Link(link::LinkCommand),
}

/// Runs a client command.
///
/// # Errors
/// The command was rejected or failed. The error includes the exit status.
pub async fn run(
    command: ClientCommand,
    globals: Globals,
    invocation: &Invocation,
) -> Result<(), CommandError> {
    let mut globals = profile::select(globals, invocation)?;
    if invocation.has("--password-file") && !globals.security.has_user() {
        output::notice("warning: --password-file has no effect without --user");
    }
    if let Some(effect) = invocation.destructive_effect() {
        globals.confirm(effect)?;
    }
    if globals.bootstrap.is_empty() {
        globals.bootstrap = discovery::addresses(discovery::BASE_PORT).await;
    }
    let globals = &globals;
    let result = match command {
        ClientCommand::Topic(command) => Box::pin(topic::run(command, globals)).await,
        ClientCommand::Queue(command) => Box::pin(queue::run(command, globals)).await,
        ClientCommand::Exchange(command) => Box::pin(exchange::run(command, globals)).await,
        ClientCommand::Bind(args) => Box::pin(exchange::bind(args, false, globals)).await,
        ClientCommand::Unbind(args) => Box::pin(exchange::bind(args, true, globals)).await,
        ClientCommand::Publish(args) => Box::pin(publish::run(args, globals)).await,
        ClientCommand::Request(args) => Box::pin(requests::request(args, globals)).await,
        ClientCommand::Reply(args) => Box::pin(requests::reply(args, globals)).await,
        ClientCommand::Produce(args) => Box::pin(produce::run(args, globals)).await,
        ClientCommand::Consume(args) => Box::pin(consume::run(args, globals)).await,
        ClientCommand::Subscribe(args) => Box::pin(subscribe::run(args, globals)).await,
        ClientCommand::Subscription(command) => Box::pin(subscription::run(command, globals)).await,
        ClientCommand::Schema(command) => Box::pin(schema::run(command, globals)).await,
        ClientCommand::Group(command) => Box::pin(group::run(command, globals)).await,
        ClientCommand::Transaction(command) => Box::pin(transaction::run(command, globals)).await,
        ClientCommand::Event(args) => Box::pin(event::run(args, globals)).await,
        ClientCommand::Where(args) => Box::pin(tracking::run(args, globals)).await,
        ClientCommand::Apply(args) => Box::pin(apply::run(args, globals)).await,
        ClientCommand::Export(args) => Box::pin(apply::export(args, globals)).await,
        ClientCommand::Diagnose(args) => Box::pin(diagnose::run(args, globals)).await,
        ClientCommand::Cluster(command) => Box::pin(cluster::run(command, globals)).await,
        ClientCommand::User(command) => Box::pin(access::user(command, globals)).await,
        ClientCommand::Role(command) => Box::pin(access::role(command, globals)).await,
        ClientCommand::Rule(command) => Box::pin(access::rule(command, globals)).await,
        ClientCommand::Grace(command) => Box::pin(grace::run(command, globals)).await,
        ClientCommand::Backup(command) => Box::pin(backup::run(command, globals)).await,
        ClientCommand::Link(command) => Box::pin(link::run(command, globals)).await,
    };
    match result {
        // The reader closed the pipe, as `| head` does. This is not an error.
        Err(error) if error.is_closed_pipe() => Ok(()),
        result => result,
    }
}
