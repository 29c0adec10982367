//! Binding arguments. They are part of a binding's identity and, for a headers exchange, define
//! which headers match.

use crate::Error;
use crate::limits::{ARGUMENT_NAME_BYTES_MAX, ARGUMENT_VALUE_BYTES_MAX, ARGUMENTS_MAX};

/// A header name and its required value. `None` requires only that the header is present.
pub(crate) type Argument<'a> = (&'a str, Option<&'a [u8]>);

/// Name of the argument that selects the match mode of a headers binding.
const X_MATCH: &str = "x-match";

/// Binding arguments, sorted by name and without duplicates.
#[derive(Debug, Clone)]
pub(crate) struct Arguments<'a>(Vec<Argument<'a>>);

impl<'a> Arguments<'a> {
    /// Validates and sorts the arguments of a binding.
    ///
    /// # Errors
    /// [`Error::TooMany`], [`Error::TooLong`], or [`Error::BadArgument`] for a duplicate name.
    pub(crate) fn new(exchange: &str, arguments: &[Argument<'a>]) -> Result<Self, Error> {
        if arguments.len() > ARGUMENTS_MAX {
            return Err(Error::TooMany {
                what: format!(
                    "too many arguments ({}) in a binding of exchange {exchange:?}",
                    arguments.len()
                ),
                limit: ARGUMENTS_MAX,
                advice: "split them across several bindings",
            });
        }
        for (name, value) in arguments {
            Error::check_length("argument name", name, ARGUMENT_NAME_BYTES_MAX)?;
            let bytes = value.map_or(0, <[u8]>::len);
            if bytes > ARGUMENT_VALUE_BYTES_MAX {
                return Err(Error::TooLong {
                    what: "value of argument",
                    start: (*name).to_owned(),
                    bytes,
                    limit: ARGUMENT_VALUE_BYTES_MAX,
                });
            }
        }
        let mut sorted = arguments.to_vec();
        sorted.sort_unstable();
        if let Some(duplicate) = sorted.windows(2).find(|pair| pair[0].0 == pair[1].0) {
            return Err(invalid_argument(
                exchange,
                duplicate[0].0,
                "must not be specified more than once",
            ));
        }
        Ok(Self(sorted))
    }

    /// Returns a canonical encoding: two encodings are equal exactly if the arguments are equal.
    pub(crate) fn encoded(&self) -> Box<[u8]> {
        let mut bytes = Vec::new();
        for (name, value) in &self.0 {
            bytes.push(u8::try_from(name.len()).expect("the name length was validated"));
            bytes.extend_from_slice(name.as_bytes());
            bytes.push(u8::from(value.is_some()));
            if let Some(value) = value {
                let length = u32::try_from(value.len()).expect("the value length was validated");
                bytes.extend_from_slice(&length.to_le_bytes());
                bytes.extend_from_slice(value);
            }
        }
        bytes.into()
    }

    /// Returns the condition that the arguments place on a message's headers.
    ///
    /// # Errors
    /// [`Error::BadArgument`] if `x-match` has an unknown value.
    pub(crate) fn header_condition(&self, exchange: &str) -> Result<HeaderCondition<'a>, Error> {
        let mode = self.0.iter().find(|(name, _)| *name == X_MATCH).and_then(|(_, value)| *value);
        let (match_mode, with_x) = match mode {
            None | Some(b"all") => (MatchMode::All, false),
            Some(b"any") => (MatchMode::Any, false),
            Some(b"all-with-x") => (MatchMode::All, true),
            Some(b"any-with-x") => (MatchMode::Any, true),
            Some(_) => {
                let problem = "must be all (the default), any, all-with-x or any-with-x";
                return Err(invalid_argument(exchange, X_MATCH, problem));
            }
        };
        let required = self.0.iter().filter(|(name, _)| {
            let is_x = name.starts_with("x-");
            *name != X_MATCH && (with_x || !is_x)
        });
        Ok(HeaderCondition { match_mode, pairs: required.copied().collect() })
    }
}

fn invalid_argument(exchange: &str, argument: &str, problem: &'static str) -> Error {
    let (exchange, argument) = (exchange.to_owned(), argument.to_owned());
    Error::BadArgument { exchange, argument, problem }
}

/// The `x-match` mode: whether all or any of a binding's name-value pairs must match.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MatchMode {
    /// Every pair must match. Without pairs, every message matches.
    All,
    /// At least one pair must match. Without pairs, no message matches.
    Any,
}

/// The condition that a binding of a headers exchange places on a message's headers.
#[derive(Debug, Clone)]
pub(crate) struct HeaderCondition<'a> {
    pub(crate) match_mode: MatchMode,
    pub(crate) pairs: Vec<Argument<'a>>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(arguments: &[Argument<'_>]) -> Box<[u8]> {
        Arguments::new("h", arguments).unwrap().encoded()
    }

    #[test]
    fn different_arguments_have_different_encodings() {
        assert_eq!(encoded(&[]), Box::from([]), "the common case of no arguments uses no memory");
        let (one, other) = (encoded(&[("a", None)]), encoded(&[("a", Some(b""))]));
        assert_ne!(one, other);
        // These two argument lists would encode to the same bytes if the encoding did not mark
        // which names have a value.
        let one = encoded(&[("\0", Some(&[2, 1, 1]))]);
        let other = encoded(&[("\0", None), ("\0\0\0", None), ("\x01\x01", None)]);
        assert_ne!(one, other);
        let one = encoded(&[("b", Some(b"2")), ("a", Some(b"1"))]);
        assert_eq!(one, encoded(&[("a", Some(b"1")), ("b", Some(b"2"))]));
    }
}
