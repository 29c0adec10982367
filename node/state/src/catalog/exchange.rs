//! Declarations of exchanges and bindings. Every node compiles its routing table from these rows,
//! outside this crate.

use std::collections::BTreeMap;
use std::fmt;

use kontiki_storage::id::TopicId;
use minicbor::{Decode, Encode};

use super::{CreateExchange, FeatureLevel, host};
use crate::filter::{FilterText, PatternSyntax};
use crate::name::{TEXT_BYTES_MAX, check_text, check_within};
use crate::rejection::{ExchangeRejection, Rejection};

/// Maximum length of an exchange name, in bytes, including a virtual host prefix.
pub const EXCHANGE_NAME_BYTES_MAX: usize = 1_024;
/// Maximum total size of the labels of an exchange or binding, in bytes.
const LABEL_BYTES_MAX: usize = 64 << 10;
/// Maximum number of arguments per binding.
const ARGUMENTS_MAX: usize = 64;
/// Maximum length of an argument value, in bytes.
const ARGUMENT_BYTES_MAX: usize = 4_096;
/// Prefixes of exchange names that clients may not declare.
const RESERVED_PREFIXES: [&str; 2] = ["kontiki.", "amq."];

/// The exchanges that every virtual host has. They are not stored in the catalog until a client
/// binds or alters them.
pub const BUILT_IN_EXCHANGES: [(&str, ExchangeKind); 5] = [
    ("amq.direct", ExchangeKind::Direct),
    ("amq.fanout", ExchangeKind::Fanout),
    ("amq.headers", ExchangeKind::Headers),
    ("amq.match", ExchangeKind::Headers),
    ("amq.topic", ExchangeKind::Topic),
];

/// Free-form key-value pairs, such as the arguments that a client declared.
pub type Labels = BTreeMap<String, String>;

/// The algorithm by which an exchange selects bindings for a message.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum ExchangeKind {
    /// Selects the bindings whose key equals the routing key.
    #[n(0)]
    Direct,
    /// Selects the bindings whose pattern matches the routing key.
    #[n(1)]
    Topic,
    /// Selects all bindings.
    #[n(2)]
    Fanout,
    /// Selects the bindings whose arguments match the message's headers.
    #[n(3)]
    Headers,
    /// Selects one binding by consistent hashing.
    #[n(4)]
    ConsistentHash {
        /// The header to hash; `None` hashes the routing key.
        #[n(0)]
        header: Option<String>,
    },
    /// Selects one binding at random.
    #[n(5)]
    Random,
    /// Selects one binding: the hash of the routing key modulo the number of bindings.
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

/// A stored exchange.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Exchange {
    /// The exchange name.
    #[n(0)]
    pub name: String,
    /// The routing algorithm.
    #[n(1)]
    pub kind: ExchangeKind,
    /// The exchange that receives messages that match no binding. It need not exist.
    #[n(2)]
    pub alternate: Option<String>,
    /// Whether clients are forbidden to publish to the exchange.
    #[n(3)]
    pub internal: bool,
    /// Creation time, in milliseconds since the Unix epoch.
    #[n(4)]
    pub created_ms: i64,
    /// Whether the exchange is deleted when its last outgoing binding is removed.
    #[cbor(n(5), with = "crate::codec::unset", has_nil)]
    pub auto_delete: bool,
    /// Whether published messages are delayed by the milliseconds in their `x-delay` header.
    #[cbor(n(6), with = "crate::codec::unset", has_nil)]
    pub delayed: bool,
    /// Free-form labels stored with the exchange.
    #[cbor(n(7), with = "crate::codec::unset", has_nil)]
    pub labels: Labels,
}

impl Exchange {
    /// Returns the built-in exchange with the given name.
    pub fn built_in(name: &str) -> Option<Self> {
        let local = host::local(name);
        let (_, kind) = BUILT_IN_EXCHANGES.into_iter().find(|(known, _)| *known == local)?;
        Some(CreateExchange::new(name, kind).into_exchange(0))
    }
}

/// The id of a binding; never reused.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
#[cbor(transparent)]
pub struct BindingId(#[n(0)] pub u64);

/// The destination of a binding.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub enum Destination {
    /// A queue, or the first partition of a topic.
    #[n(0)]
    Queue(#[cbor(n(0), with = "crate::codec::id")] TopicId),
    /// The exchange with this name.
    #[n(1)]
    Exchange(#[n(0)] String),
    /// The name of the deleted queue of an SNS subscription. Nothing is routed to it.
    #[n(2)]
    Suspended(#[n(0)] String),
}

/// A binding argument: a condition that a headers exchange matches against a message header.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct Argument {
    /// The header name.
    #[n(0)]
    pub name: String,
    /// The required value; `None` requires only that the header is present.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub value: Option<Vec<u8>>,
}

/// The identity of a binding: bindings that differ in any of these fields are distinct.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct Route {
    /// The name of the source exchange.
    #[n(0)]
    pub source: String,
    /// The destination of matching messages.
    #[n(1)]
    pub destination: Destination,
    /// The routing key, pattern or weight, depending on the kind of the source exchange.
    #[n(2)]
    pub key: String,
    /// The syntax of the pattern; used only by topic exchanges.
    #[n(3)]
    pub syntax: PatternSyntax,
    /// The arguments, sorted by name and without duplicate names.
    #[n(4)]
    pub arguments: Vec<Argument>,
}

/// A stored binding.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Binding {
    /// The binding id.
    #[n(0)]
    pub id: BindingId,
    /// The source, destination and match criteria.
    #[n(1)]
    pub route: Route,
    /// An additional content filter.
    #[n(2)]
    pub filter: Option<FilterText>,
    /// Creation time, in milliseconds since the Unix epoch.
    #[n(3)]
    pub created_ms: i64,
    /// Free-form labels stored with the binding.
    #[cbor(n(4), with = "crate::codec::unset", has_nil)]
    pub labels: Labels,
}

/// Validates the name of an exchange that a client declares, deletes or binds.
///
/// # Errors
/// The name is reserved or malformed.
pub(super) fn check_name(name: &str, level: FeatureLevel) -> Result<(), Rejection> {
    let local = if level >= FeatureLevel::SQS_AMQP { host::local(name) } else { name };
    if local.is_empty() || RESERVED_PREFIXES.iter().any(|prefix| local.starts_with(prefix)) {
        let name = name.chars().take(TEXT_BYTES_MAX).collect();
        return Err(ExchangeRejection::Reserved { name }.into());
    }
    check_name_text("exchange name", name, level)
}

/// Like [`check_name`], but also accepts built-in exchanges, which may be the source or destination
/// of a binding.
pub(super) fn check_name_or_built_in(name: &str, level: FeatureLevel) -> Result<(), Rejection> {
    if level >= FeatureLevel::SQS_AMQP && Exchange::built_in(name).is_some() {
        return check_name_text("exchange name", name, level);
    }
    check_name(name, level)
}

pub(super) fn check_name_text(
    field: &str,
    name: &str,
    level: FeatureLevel,
) -> Result<(), Rejection> {
    let is_long = level >= FeatureLevel::SQS_AMQP;
    check_within(field, name, if is_long { EXCHANGE_NAME_BYTES_MAX } else { TEXT_BYTES_MAX })
}

pub(super) fn check_labels(labels: &Labels) -> Result<(), Rejection> {
    let bytes: usize = labels.iter().map(|(name, value)| name.len() + value.len()).sum();
    if bytes > LABEL_BYTES_MAX {
        let expected = format!("at most {LABEL_BYTES_MAX} bytes");
        return Err(Rejection::invalid("total label size", bytes, &expected));
    }
    Ok(())
}

impl Route {
    /// Returns the lower bound for a range scan over the bindings of the exchange `source`.
    pub fn first_of(source: &str) -> Self {
        Self {
            source: source.to_owned(),
            destination: Destination::Queue(TopicId(0)),
            key: String::new(),
            syntax: PatternSyntax::Amqp,
            arguments: Vec::new(),
        }
    }

    /// Validates the route and returns its canonical form. Does not check that the source and
    /// destination exist.
    ///
    /// # Errors
    /// The key or an argument is invalid, or there are too many arguments.
    pub(super) fn normalize(&self, kind: &ExchangeKind) -> Result<Self, Rejection> {
        check_text("routing key", &self.key)?;
        let count = self.arguments.len();
        if count > ARGUMENTS_MAX {
            let expected = format!("at most {ARGUMENTS_MAX}");
            return Err(Rejection::invalid("number of arguments", count, &expected));
        }
        for argument in &self.arguments {
            check_text("argument name", &argument.name)?;
            let bytes = argument.value.as_ref().map_or(0, Vec::len);
            if bytes > ARGUMENT_BYTES_MAX {
                let expected = format!("at most {ARGUMENT_BYTES_MAX} bytes");
                return Err(Rejection::invalid("argument length", bytes, &expected));
            }
        }
        let mut route = self.clone();
        route.arguments.sort_unstable();
        let duplicate = route.arguments.windows(2).find(|pair| pair[0].name == pair[1].name);
        if let Some(pair) = duplicate {
            return Err(Rejection::invalid(
                "argument",
                &pair[0].name,
                "no duplicate argument names",
            ));
        }
        if *kind != ExchangeKind::Topic {
            route.syntax = PatternSyntax::Amqp;
        }
        Ok(route)
    }
}
