//! `kontiki event`: appends to, reads and manages the streams of an event store.
//!
//! * `append`: `event append`, and the values of `--expect`
//! * `read`: `event read` and `event subscribe`
//! * `streams`: `event describe`, `event alter` and `event delete`

mod append;
mod read;
mod streams;

use clap::{Args, Subcommand};
use kontiki_client::events::DEFAULT_STORE;
use serde_json::json;

use super::topic::print_result;
use super::{CommandError, Globals};

/// Arguments of `kontiki event`.
#[derive(Debug, Args)]
pub struct EventArgs {
    /// Event store; the default store is created on first use
    #[arg(long, global = true, default_value = DEFAULT_STORE, value_name = "NAME")]
    store: String,
    #[command(subcommand)]
    command: EventCommand,
}

#[derive(Debug, Subcommand)]
enum EventCommand {
    /// Append standard input to a stream, as one event
    Append(append::AppendArgs),
    /// Print the stored events of a stream, with tags, or of the whole store
    Read(read::ReadArgs),
    /// Print stored events, then new ones as they are appended
    Subscribe(read::SubscribeArgs),
    /// Show a stream's status, last revision and limits
    Describe {
        /// Stream name
        stream: String,
    },
    /// Change the limits of a stream, which need not exist yet
    Alter(streams::AlterArgs),
    /// Delete a stream's events
    Delete(streams::DeleteArgs),
    /// Create an event store, unless it exists; `kontiki topic delete` deletes one
    CreateStore {
        /// Store name: 1 to 249 characters from a-z A-Z 0-9 . _ - [default: the value of --store]
        name: Option<String>,
    },
}

/// Runs a `kontiki event` subcommand.
pub(super) async fn run(args: EventArgs, globals: &Globals) -> Result<(), CommandError> {
    let (client, json) = (globals.client()?, globals.is_json());
    let store = client.events(&args.store);
    match args.command {
        EventCommand::Append(args) => Box::pin(append::run(&store, args, json)).await,
        EventCommand::Read(args) => Box::pin(read::read(&store, args, json)).await,
        EventCommand::Subscribe(args) => Box::pin(read::subscribe(&store, args, json)).await,
        EventCommand::Describe { stream } => {
            Box::pin(streams::describe(&store, &stream, json)).await
        }
        EventCommand::Alter(args) => Box::pin(streams::alter(&store, args, json)).await,
        EventCommand::Delete(args) => Box::pin(streams::delete(&store, args, json)).await,
        EventCommand::CreateStore { name } => {
            let store = name.map_or(store, |name| client.events(&name));
            Box::pin(store.create()).await?;
            let text = format!("Created or found event store {}", store.name());
            print_result(json, &text, || json!({ "store": store.name() }))
        }
    }
}
