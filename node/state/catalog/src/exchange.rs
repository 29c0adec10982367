//! Exchanges and bindings: what is declared. How a message finds its way through them is compiled
//! elsewhere, from the same rows on every node.

use std::collections::BTreeMap;
use std::fmt;

use kontiki_storage::id::TopicId;
use minicbor::{Decode, Encode};

use super::{CreateExchange, FeatureLevel, host};
use crate::filter::{FilterText, PatternSyntax};
use crate::name::{TEXT_BYTES_MAX, check_text, check_within};
use crate::rejection::{ExchangeRefusal, Rejection};

/// Longest name of an exchange, in bytes: it has room for that of a virtual host.
pub const EXCHANGE_NAME_BYTES_MAX: usize = 1_024;
/// Bytes of all labels of an exchange or binding.
const LABEL_BYTES_MAX: usize = 64 << 10;
/// The most arguments of one binding.
const ARGUMENTS_MAX: usize = 64;
/// The longest value of an argument, in bytes.
const ARGUMENT_BYTES_MAX: usize = 4_096;
/// Names that begin so are not for clients to declare.
const RESERVED_PREFIXES: [&str; 2] = ["kontiki.", "amq."];

/// The exchanges that every virtual host has. One gets a row when it is first bound or altered.
pub const BUILT_IN_EXCHANGES: [(&str, ExchangeKind); 5] = [
    ("amq.direct", ExchangeKind::Direct),
    ("amq.fanout", ExchangeKind::Fanout),
    ("amq.headers", ExchangeKind::Headers),
    ("amq.match", ExchangeKind::Headers),
    ("amq.topic", ExchangeKind::Topic),
];

/// Free text by name, such as the arguments that a client declared.
pub type Labels = BTreeMap<String, String>;

/// How an exchange chooses among its bindings.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum ExchangeKind {
    /// Those whose key is the message's routing key.
    #[n(0)]
    Direct,
    /// Those whose pattern matches the message's routing key.
    #[n(1)]
    Topic,
    /// All of them.
    #[n(2)]
    Fanout,
    /// Those whose arguments match the message's headers.
    #[n(3)]
    Headers,
    /// One of them, always the same for the same value.
    #[n(4)]
    ConsistentHash {
        /// The header whose value counts; `None` is the routing key.
        #[n(0)]
        header: Option<String>,
    },
    /// One of them, at random.
    #[n(5)]
    Random,
    /// One of them: the hash of the routing key, modulo their number.
    #[n(6)]
    ModulusHash,
}

impl fmt::Display for ExchangeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Direct => f.write_str("direct"),
            Self::Topic => f.write_str("topic"),
            Self::Fanout => f.write_str("fanout"),
            Self::Random => f.write_str("random"),
            Self::ModulusHash => f.write_str("modulus-hash"),
            Self::Headers => f.write_str("headers"),
            Self::ConsistentHash { header: None } => f.write_str("consistent-hash"),
            Self::ConsistentHash { header: Some(header) } => {
                write!(f, "consistent-hash of header {header:?}")
            }
        }
    }
}

/// The row of an exchange.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Exchange {
    /// Its name.
    #[n(0)]
    pub name: String,
    /// How it chooses.
    #[n(1)]
    pub kind: ExchangeKind,
    /// The exchange that gets messages for which no binding was chosen. It need not be there.
    #[n(2)]
    pub alternate: Option<String>,
    /// Clients may not publish to it.
    #[n(3)]
    pub internal: bool,
    /// When it was created, in milliseconds since 1970.
    #[n(4)]
    pub created_ms: i64,
    /// It is deleted when the last binding that leads from it is removed.
    #[cbor(n(5), with = "crate::codec::unset", has_nil)]
    pub auto_delete: bool,
    /// A message that is published to it waits for the milliseconds in its header `x-delay`.
    #[cbor(n(6), with = "crate::codec::unset", has_nil)]
    pub delayed: bool,
    /// Free text that is kept with it.
    #[cbor(n(7), with = "crate::codec::unset", has_nil)]
    pub labels: Labels,
}

impl Exchange {
    /// The built-in exchange of this name.
    pub fn built_in(name: &str) -> Option<Self> {
        let local = host::local(name);
        let (_, kind) = BUILT_IN_EXCHANGES.into_iter().find(|(known, _)| *known == local)?;
        Some(CreateExchange::new(name, kind).at(0))
    }
}

/// Numbers bindings; never used again.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
#[cbor(transparent)]
pub struct BindingId(#[n(0)] pub u64);

/// Where a binding leads.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub enum Destination {
    /// A queue, or the first partition of a topic.
    #[n(0)]
    Queue(#[cbor(n(0), with = "crate::codec::id")] TopicId),
    /// The exchange of this name.
    #[n(1)]
    Exchange(#[n(0)] String),
    /// Nowhere: an SNS subscription whose queue, of this name, was deleted. Only from the feature
    /// level [`SNS_TOPICS`](FeatureLevel::SNS_TOPICS) on.
    #[n(2)]
    Suspended(#[n(0)] String),
}

/// An argument of a binding: what a headers exchange asks for.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct Argument {
    /// Its name.
    #[n(0)]
    pub name: String,
    /// Its value; `None` asks only that the header is there.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub value: Option<Vec<u8>>,
}

/// What makes a binding what it is: two that differ in any of it are two bindings.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct Route {
    /// The exchange whose messages it leads on.
    #[n(0)]
    pub source: String,
    /// Where it leads them.
    #[n(1)]
    pub destination: Destination,
    /// The routing key, pattern or weight, by the kind of the source.
    #[n(2)]
    pub key: String,
    /// How a pattern is written; only topic exchanges look at it.
    #[n(3)]
    pub syntax: PatternSyntax,
    /// In the order of their names, none of them twice.
    #[n(4)]
    pub arguments: Vec<Argument>,
}

/// The row of a binding.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Binding {
    /// Its number.
    #[n(0)]
    pub id: BindingId,
    /// From where to where, and for which messages.
    #[n(1)]
    pub route: Route,
    /// Which of these messages.
    #[n(2)]
    pub filter: Option<FilterText>,
    /// When it was made, in milliseconds since 1970.
    #[n(3)]
    pub created_ms: i64,
    /// Free text that is kept with it.
    #[cbor(n(4), with = "crate::codec::unset", has_nil)]
    pub labels: Labels,
}

/// Checks a name that a client wants to declare, delete or bind.
///
/// # Errors
/// It is reserved, or no name.
pub(super) fn check_name(name: &str, level: FeatureLevel) -> Result<(), Rejection> {
    let local = if level >= FeatureLevel::SQS_AMQP { host::local(name) } else { name };
    if local.is_empty() || RESERVED_PREFIXES.iter().any(|prefix| local.starts_with(prefix)) {
        let name = name.chars().take(TEXT_BYTES_MAX).collect();
        return Err(ExchangeRefusal::Reserved { name }.into());
    }
    check_name_text("name of an exchange", name, level)
}

/// The same for an end of a binding, which may be a built-in exchange.
pub(super) fn check_end(name: &str, level: FeatureLevel) -> Result<(), Rejection> {
    if level >= FeatureLevel::SQS_AMQP && Exchange::built_in(name).is_some() {
        return check_name_text("name of an exchange", name, level);
    }
    check_name(name, level)
}

pub(super) fn check_name_text(
    what: &str,
    name: &str,
    level: FeatureLevel,
) -> Result<(), Rejection> {
    let is_long = level >= FeatureLevel::SQS_AMQP;
    check_within(what, name, if is_long { EXCHANGE_NAME_BYTES_MAX } else { TEXT_BYTES_MAX })
}

pub(super) fn check_labels(labels: &Labels) -> Result<(), Rejection> {
    let bytes: usize = labels.iter().map(|(name, value)| name.len() + value.len()).sum();
    if bytes > LABEL_BYTES_MAX {
        let expected = format!("at most {LABEL_BYTES_MAX} bytes");
        return Err(Rejection::invalid("the length of the labels", bytes, &expected));
    }
    Ok(())
}

impl Route {
    /// Before every binding of an exchange.
    pub fn first_of(source: &str) -> Self {
        Self {
            source: source.to_owned(),
            destination: Destination::Queue(TopicId(0)),
            key: String::new(),
            syntax: PatternSyntax::Amqp,
            arguments: Vec::new(),
        }
    }

    /// Checks everything but that its ends are there, and brings it into its only form.
    ///
    /// # Errors
    /// What is wrong with it.
    pub(super) fn normal(&self, kind: &ExchangeKind) -> Result<Self, Rejection> {
        check_text("routing key", &self.key)?;
        let count = self.arguments.len();
        if count > ARGUMENTS_MAX {
            let expected = format!("at most {ARGUMENTS_MAX}");
            return Err(Rejection::invalid("the number of arguments", count, &expected));
        }
        for argument in &self.arguments {
            check_text("name of an argument", &argument.name)?;
            let bytes = argument.value.as_ref().map_or(0, Vec::len);
            if bytes > ARGUMENT_BYTES_MAX {
                let expected = format!("at most {ARGUMENT_BYTES_MAX} bytes");
                return Err(Rejection::invalid("the length of an argument", bytes, &expected));
            }
        }
        let mut route = self.clone();
        route.arguments.sort_unstable();
        let twice = route.arguments.windows(2).find(|pair| pair[0].name == pair[1].name);
        if let Some(pair) = twice {
            return Err(Rejection::invalid("argument", &pair[0].name, "each name once"));
        }
        if *kind != ExchangeKind::Topic {
            route.syntax = PatternSyntax::Amqp;
        }
        Ok(route)
    }
}
