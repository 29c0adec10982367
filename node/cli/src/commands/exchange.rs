//! The `exchange`, `bind` and `unbind` commands.

use clap::{Args, Subcommand, ValueEnum};
use kontiki_client::{Admin, v1};
use serde_json::{Value, json};
use v1::content_filter::Filter;

use super::globals::strip_bom;
use super::output::{self, counted, line};
use super::subscription::{filter_json, filter_text};
use super::topic::{print_result, setting};
use super::{CommandError, Globals};

/// Subcommands of `kontiki exchange`.
#[derive(Debug, Subcommand)]
pub enum ExchangeCommand {
    /// Create an exchange; succeeds if an identical one already exists
    Create(CreateArgs),
    /// List exchanges
    List {
        /// List only names that start with this prefix
        #[arg(long, default_value = "")]
        prefix: String,
    },
    /// Show the details of an exchange
    Describe {
        /// Exchange name
        exchange: String,
    },
    /// Delete an exchange and its bindings
    Delete {
        /// Exchange name
        exchange: String,
        /// Fail if the exchange is the source of any binding
        #[arg(long)]
        if_unused: bool,
    },
    /// List bindings, optionally filtered by source and destination
    Bindings {
        /// List only bindings from this exchange
        exchange: Option<String>,
        /// List only bindings to this queue
        #[arg(long)]
        queue: Option<String>,
        /// List only bindings to this exchange
        #[arg(long, value_name = "EXCHANGE", conflicts_with = "queue")]
        to_exchange: Option<String>,
    },
}

/// Exchange type, which determines the bindings that a message is routed to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Kind {
    /// Route to bindings whose key equals the routing key
    Direct,
    /// Route to bindings whose pattern matches the routing key
    Topic,
    /// Route to all bindings
    Fanout,
    /// Route to bindings whose arguments match the message headers
    Headers,
    /// Route to one binding, chosen by consistent hashing of the routing key
    ConsistentHash,
    /// Route to one binding, chosen at random
    Random,
    /// Route to one binding, chosen by the hash of the routing key modulo the number of bindings
    ModulusHash,
}

/// Arguments of `exchange create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// Exchange name, 1 to 1,024 bytes; the prefixes "kontiki." and "amq." are reserved
    exchange: String,
    /// Exchange type
    #[arg(long, value_enum, default_value = "direct")]
    kind: Kind,
    /// Alternate exchange for messages that match no binding
    #[arg(long, value_name = "EXCHANGE")]
    alternate: Option<String>,
    /// Accept messages only from other exchanges, not directly from publishers
    #[arg(long)]
    internal: bool,
    /// Hash this header instead of the routing key (consistent-hash exchanges only)
    #[arg(long, value_name = "HEADER")]
    hash_header: Option<String>,
    /// Delete the exchange when its last binding is removed
    #[arg(long)]
    auto_delete: bool,
    /// Delay each message by the number of milliseconds in its x-delay header
    #[arg(long)]
    delayed: bool,
    /// Label (free-form text) to store with the exchange (repeatable)
    #[arg(long = "label", value_name = "NAME=VALUE")]
    labels: Vec<String>,
}

/// Arguments of `kontiki bind` and `kontiki unbind`.
#[derive(Debug, Args)]
pub struct BindArgs {
    /// Source exchange
    exchange: String,
    /// Destination queue
    queue: Option<String>,
    /// Destination exchange, instead of a queue
    #[arg(
        long,
        value_name = "EXCHANGE",
        conflicts_with = "queue",
        required_unless_present = "queue"
    )]
    to_exchange: Option<String>,
    /// Treat QUEUE as a topic name; messages are appended to the topic's first partition
    #[arg(long, conflicts_with = "to_exchange")]
    to_topic: bool,
    /// Binding key: a routing key, a pattern for a topic exchange ("*" matches one word, "#" zero
    /// or more), or a weight for a consistent-hash exchange
    #[arg(long, default_value = "", hide_default_value = true)]
    key: String,
    /// Use NATS pattern syntax for --key: a trailing ">" matches one or more words
    #[arg(long)]
    nats: bool,
    /// Header value to match in a headers exchange; add x-match=any to require only one match
    /// (repeatable)
    #[arg(long, value_name = "NAME=VALUE", value_parser = setting)]
    argument: Vec<(String, String)>,
    /// Route only messages that match this CEL expression, such as 'body.price > 10'
    #[arg(long, value_name = "CEL", value_parser = strip_bom)]
    filter: Option<String>,
    /// Route only messages whose headers match this Amazon SNS filter policy
    #[arg(long, value_name = "JSON", value_parser = strip_bom, conflicts_with = "filter")]
    policy: Option<String>,
    /// Apply --policy to the message body instead of the headers
    #[arg(long, requires = "policy")]
    on_body: bool,
}

/// Runs a `kontiki exchange` subcommand.
pub(super) async fn run(command: ExchangeCommand, globals: &Globals) -> Result<(), CommandError> {
    let admin = globals.client()?.admin();
    let json = globals.is_json();
    match command {
        ExchangeCommand::Create(args) => create(&admin, args, json).await,
        ExchangeCommand::List { prefix } => list(&admin, prefix, json).await,
        ExchangeCommand::Describe { exchange } => describe(&admin, exchange, json).await,
        ExchangeCommand::Delete { exchange, if_unused } => {
            let request = v1::DeleteExchangeRequest { exchange: exchange.clone(), if_unused };
            let unbound = admin.delete_exchange(request).await?.unbound;
            let text = format!("Deleted exchange {exchange} and {}", counted(unbound, "binding"));
            print_result(json, &text, || json!({ "exchange": exchange, "unbound": unbound }))
        }
        ExchangeCommand::Bindings { exchange, queue, to_exchange } => {
            bindings(&admin, exchange, queue, to_exchange, json).await
        }
    }
}

async fn create(admin: &Admin, args: CreateArgs, json: bool) -> Result<(), CommandError> {
    let CreateArgs {
        exchange,
        kind,
        alternate,
        internal,
        hash_header,
        auto_delete,
        delayed,
        labels,
    } = args;
    let kind = match kind {
        Kind::Direct => v1::ExchangeKind::Direct,
        Kind::Topic => v1::ExchangeKind::Topic,
        Kind::Fanout => v1::ExchangeKind::Fanout,
        Kind::Random => v1::ExchangeKind::Random,
        Kind::ModulusHash => v1::ExchangeKind::ModulusHash,
        Kind::Headers => v1::ExchangeKind::Headers,
        Kind::ConsistentHash => v1::ExchangeKind::ConsistentHash,
    };
    let (name, kind) = (exchange.clone(), kind.into());
    let declared = v1::Exchange {
        exchange,
        kind,
        alternate,
        internal,
        hash_header,
        auto_delete,
        delayed,
        labels,
        ..Default::default()
    };
    let request = v1::CreateExchangeRequest { exchange: Some(declared) };
    let created = admin.create_exchange(request).await?.created;
    let text = if created {
        format!("Created exchange {name}")
    } else {
        format!("Exchange {name} already exists")
    };
    print_result(json, &text, || json!({ "exchange": name, "created": created }))
}

async fn list(admin: &Admin, prefix: String, json: bool) -> Result<(), CommandError> {
    let mut exchanges = Vec::new();
    let mut after = String::new();
    loop {
        let request = v1::ListExchangesRequest { prefix: prefix.clone(), after, limit: 0 };
        let page = admin.list_exchanges(request).await?;
        exchanges.extend(page.exchanges);
        match exchanges.last() {
            Some(last) if page.more => after = last.exchange.clone(),
            Some(_) | None => break,
        }
    }
    if json {
        return output::json(&exchanges.iter().map(exchange_json).collect());
    }
    let rows: Vec<_> = exchanges
        .iter()
        .map(|one| {
            let alternate = one.alternate.clone().unwrap_or_default();
            vec![one.exchange.clone(), kind(one), alternate]
        })
        .collect();
    output::table(&["EXCHANGE", "KIND", "ALTERNATE"], &rows)
}

async fn describe(admin: &Admin, exchange: String, json: bool) -> Result<(), CommandError> {
    let response = admin.describe_exchange(v1::DescribeExchangeRequest { exchange }).await?;
    let v1::DescribeExchangeResponse { exchange, bindings_from } = response;
    let exchange = exchange.unwrap_or_default();
    if json {
        let mut document = exchange_json(&exchange);
        document["bindings_from"] = Value::from(bindings_from);
        return output::json(&document);
    }
    let bindings = counted(bindings_from, "binding");
    line(&format!("{}: {}, {bindings}", exchange.exchange, kind(&exchange)))?;
    if let Some(alternate) = &exchange.alternate {
        line(&format!("  alternate: unroutable messages go to {alternate}"))?;
    }
    if exchange.internal {
        line("  internal: accepts messages only from other exchanges")?;
    }
    if exchange.auto_delete {
        line("  auto-delete: deleted when its last binding is removed")?;
    }
    if exchange.delayed {
        line("  delayed: messages are delayed by their x-delay header")?;
    }
    exchange.labels.iter().try_for_each(|label| line(&format!("  label {label}")))
}

fn kind(exchange: &v1::Exchange) -> String {
    let name = exchange.kind().as_str_name();
    let name = name.strip_prefix("EXCHANGE_KIND_").unwrap_or(name);
    let name = name.to_lowercase().replace('_', "-");
    match &exchange.hash_header {
        Some(header) => format!("{name} of {header}"),
        None => name,
    }
}

fn exchange_json(exchange: &v1::Exchange) -> Value {
    json!({
        "exchange": exchange.exchange,
        "kind": kind(exchange),
        "alternate": exchange.alternate,
        "internal": exchange.internal,
        "auto_delete": exchange.auto_delete,
        "delayed": exchange.delayed,
        "labels": exchange.labels,
        "created_ms": exchange.created_ms,
    })
}

async fn bindings(
    admin: &Admin,
    exchange: Option<String>,
    queue: Option<String>,
    to_exchange: Option<String>,
    json: bool,
) -> Result<(), CommandError> {
    use v1::list_bindings_request::Destination;
    let to_exchange = to_exchange.map(Destination::ToExchange);
    let destination = queue.map(Destination::Queue).or(to_exchange);
    let mut all = Vec::new();
    let mut after = 0;
    loop {
        let (exchange, destination) = (exchange.clone(), destination.clone());
        let request = v1::ListBindingsRequest { exchange, destination, after, limit: 0 };
        let page = admin.list_bindings(request).await?;
        all.extend(page.bindings);
        match all.last() {
            Some(last) if page.more => after = last.id,
            Some(_) | None => break,
        }
    }
    let bindings = all.iter().filter_map(|listed| listed.binding.as_ref());
    if json {
        return output::json(&bindings.map(binding_json).collect());
    }
    let rows: Vec<_> = bindings
        .map(|binding| {
            let to = destination_of(binding);
            vec![
                binding.exchange.clone(),
                to,
                binding.key.clone(),
                filter_text(binding.filter.as_ref()),
            ]
        })
        .collect();
    output::table(&["EXCHANGE", "TO", "KEY", "FILTER"], &rows)
}

fn destination_of(binding: &v1::Binding) -> String {
    use v1::binding::Destination;
    match &binding.destination {
        Some(Destination::Queue(name)) if binding.to_topic => format!("topic {name}"),
        Some(Destination::Queue(name)) => format!("queue {name}"),
        Some(Destination::ToExchange(name)) => format!("exchange {name}"),
        None => String::new(),
    }
}

fn binding_json(binding: &v1::Binding) -> Value {
    let arguments = binding.arguments.iter().map(|argument| {
        let value = argument.value.as_deref().map(String::from_utf8_lossy);
        json!({ "name": argument.name, "value": value })
    });
    json!({
        "exchange": binding.exchange,
        "to": destination_of(binding),
        "key": binding.key,
        "nats": binding.syntax() == v1::binding::PatternSyntax::Nats,
        "arguments": arguments.collect::<Value>(),
        "filter": filter_json(binding.filter.as_ref()),
    })
}

/// Creates a binding, or removes it if `unbind` is set.
pub(super) async fn bind(
    args: BindArgs,
    unbind: bool,
    globals: &Globals,
) -> Result<(), CommandError> {
    let admin = globals.client()?.admin();
    let binding = binding(args);
    let (exchange, to) = (binding.exchange.clone(), destination_of(&binding));
    let (changed, text) = if unbind {
        let request = v1::UnbindRequest { binding: Some(binding) };
        let removed = admin.unbind(request).await?.removed;
        (removed, if removed { "Deleted binding" } else { "Found no binding" })
    } else {
        let request = v1::BindRequest { binding: Some(binding) };
        let created = admin.bind(request).await?.created;
        (created, if created { "Created binding" } else { "Kept existing binding" })
    };
    let text = format!("{text} from exchange {exchange} to {to}");
    let document = || json!({ "exchange": exchange, "to": to, "changed": changed });
    print_result(globals.is_json(), &text, document)
}

fn binding(args: BindArgs) -> v1::Binding {
    use v1::binding::{Argument, Destination, PatternSyntax};
    let BindArgs { exchange, queue, to_exchange, key, nats, argument, .. } = args;
    let to_exchange = to_exchange.map(Destination::ToExchange);
    let syntax = if nats { PatternSyntax::Nats } else { PatternSyntax::Unspecified };
    let arguments = argument.into_iter().map(|(name, value)| {
        let value = Some(value.into());
        Argument { name, value }
    });
    let on = if args.on_body { Filter::PolicyOnBody } else { Filter::PolicyOnHeaders };
    let filter = args.filter.map(Filter::Cel).or(args.policy.map(on));
    v1::Binding {
        exchange,
        destination: queue.map(Destination::Queue).or(to_exchange),
        key,
        syntax: syntax.into(),
        to_topic: args.to_topic,
        arguments: arguments.collect(),
        filter: filter.map(|filter| v1::ContentFilter { filter: Some(filter) }),
    }
}
