//! Content filters and patterns in source form. The broker compiles them.

use minicbor::{Decode, Encode};

/// Maximum length of a filter, in bytes.
pub const FILTER_BYTES_MAX: usize = 8 * 1024;

/// The language of a filter, and the part of the message that it applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Encode, Decode)]
#[cbor(index_only)]
pub enum Language {
    /// A CEL expression over the headers, key, body and metadata.
    #[n(0)]
    Cel,
    /// An Amazon SNS filter policy applied to the headers.
    #[n(1)]
    PolicyOnHeaders,
    /// An Amazon SNS filter policy applied to the body.
    #[n(2)]
    PolicyOnBody,
}

/// The content filter of a binding, subscription or redrive.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Encode, Decode)]
pub struct FilterText {
    /// The filter language.
    #[n(0)]
    pub language: Language,
    /// The filter source; at most [`FILTER_BYTES_MAX`] bytes.
    #[n(1)]
    pub text: String,
}

/// The wildcard syntax of a pattern over dot-separated words.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
#[cbor(index_only)]
pub enum PatternSyntax {
    /// `*` matches one word, `#` matches zero or more.
    #[n(0)]
    Amqp,
    /// `*` matches one word, a trailing `>` matches one or more.
    #[default]
    #[n(1)]
    Nats,
}
