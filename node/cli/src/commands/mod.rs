//! The commands of a client: topics, records, queues, exchanges, subscriptions, requests, the
//! cluster. They know the client only, and nothing of the server but how times and sizes are
//! written. `sim` is none of them: it hands over to the program of the simulation.
//!
//! Whoever composes the command line flattens [`GlobalArgs`] and [`ClientCommand`] into it, and
//! calls [`run`].

mod access;
mod backup;
mod cluster;
mod consume;
pub mod discovery;
mod error;
mod exchange;
mod globals;
mod group;
mod lines;
mod message;
mod output;
mod position;
mod produce;
mod publish;
mod queue;
mod raw_json;
mod requests;
mod security;
mod sim;
mod subscribe;
mod subscription;
mod topic;

use clap::Subcommand;

pub use error::CommandError;
pub use globals::{GlobalArgs, Globals, Output, bytes};
pub use output::print;
pub use sim::{SimArgs, run as simulate};

/// What a client can do.
#[derive(Debug, Subcommand)]
pub enum ClientCommand {
    /// Creates, shows, changes and deletes topics
    #[command(subcommand)]
    Topic(topic::TopicCommand),
    /// Creates, shows, changes and deletes queues; sends, receives and settles messages
    #[command(subcommand)]
    Queue(queue::QueueCommand),
    /// Creates, shows and deletes exchanges
    #[command(subcommand)]
    Exchange(exchange::ExchangeCommand),
    /// Binds a queue or an exchange to an exchange
    Bind(exchange::BindArgs),
    /// Takes a binding back
    Unbind(exchange::BindArgs),
    /// Publishes to an exchange: a message, or lines of the standard input
    Publish(publish::PublishArgs),
    /// Sends a request to a queue, and waits for its reply
    Request(requests::RequestArgs),
    /// Replies to a request
    Reply(requests::ReplyArgs),
    /// Writes records: lines of the standard input, or a file
    Produce(produce::ProduceArgs),
    /// Reads records
    Consume(consume::ConsumeArgs),
    /// Reads records of all topics that match a pattern, as far as a filter wants them
    Subscribe(subscribe::SubscribeArgs),
    /// Creates, lists and deletes durable subscriptions; lists all that are open
    #[command(subcommand)]
    Subscription(subscription::SubscriptionCommand),
    /// Lists, shows, resets and deletes consumer groups
    #[command(subcommand)]
    Group(group::GroupCommand),
    /// Shows and changes the cluster: nodes, shards, who leads
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Creates, lists, changes and deletes users
    #[command(subcommand)]
    User(access::UserCommand),
    /// Creates, lists and deletes roles, which users have
    #[command(subcommand)]
    Role(access::RoleCommand),
    /// Says who may, or may not, do what
    #[command(subcommand)]
    Rule(access::RuleCommand),
    /// Copies the whole cluster into a folder or an S3-compatible store; restores it into a new one
    #[command(subcommand)]
    Backup(backup::BackupCommand),
}

/// Does it.
///
/// # Errors
/// What was refused or could not be done, with the exit status that goes with it.
pub async fn run(command: ClientCommand, globals: &Globals) -> Result<(), CommandError> {
    let mut globals = globals.clone();
    if globals.bootstrap.is_empty() {
        globals.bootstrap = discovery::addresses(discovery::BASE_PORT).await;
    }
    let globals = &globals;
    let done = match command {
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
        ClientCommand::Group(command) => Box::pin(group::run(command, globals)).await,
        ClientCommand::Cluster(command) => Box::pin(cluster::run(command, globals)).await,
        ClientCommand::User(command) => Box::pin(access::user(command, globals)).await,
        ClientCommand::Role(command) => Box::pin(access::role(command, globals)).await,
        ClientCommand::Rule(command) => Box::pin(access::rule(command, globals)).await,
        ClientCommand::Backup(command) => Box::pin(backup::run(command, globals)).await,
    };
    match done {
        // Whoever read the output has had enough, as with `| head`.
        Err(error) if error.is_closed_pipe() => Ok(()),
        done => done,
    }
}
