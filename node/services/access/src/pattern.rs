//! Regular expressions over names, as in RabbitMQ's permissions and policies.

use kontiki_shards::Error;
use regex::{Regex, RegexBuilder};

/// Maximum memory of one compiled expression.
const COMPILED_BYTES_MAX: usize = 1 << 20;

/// A compiled regular expression that may match anywhere in a name. Look-around is not supported,
/// except for a leading `^(?!...)` that excludes names.
#[derive(Debug, Clone)]
pub struct Pattern {
    text: String,
    excluded: Option<Regex>,
    included: Regex,
}

impl Pattern {
    /// Compiles an expression.
    ///
    /// # Errors
    /// The expression is invalid, unsupported or too large.
    pub fn new(text: &str) -> Result<Self, Error> {
        let whole = || Some((None, compile(text)?));
        let (excluded, included) = whole().or_else(|| with_exclusion(text)).ok_or_else(|| {
            let expected = "a short regular expression without back-references, and without \
                            look-around other than ^(?!...) at its start";
            Error::invalid("pattern", format_args!("\"{text:.255}\""), expected)
        })?;
        Ok(Self { text: text.to_owned(), excluded, included })
    }

    /// Whether the pattern matches `name`.
    #[must_use]
    pub fn matches(&self, name: &str) -> bool {
        self.included.is_match(name) && !self.excluded.as_ref().is_some_and(|it| it.is_match(name))
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for Pattern {}

fn compile(text: &str) -> Option<Regex> {
    RegexBuilder::new(text).size_limit(COMPILED_BYTES_MAX).build().ok()
}

fn with_exclusion(text: &str) -> Option<(Option<Regex>, Regex)> {
    let rest = text.strip_prefix("^(?!")?;
    // Find the `)` that closes the leading `^(?!`: it is the first one before which the text is a
    // valid regular expression.
    let mut ends = rest.match_indices(')').map(|(at, _)| at).take(32);
    let end = ends.find(|end| compile(&rest[..*end]).is_some())?;
    let (excluded, included) = (&rest[..end], &rest[end + 1..]);
    // Reject patterns such as `^(?!x)a|b`, in which the lookahead applies only to the first
    // alternative.
    if included.match_indices('|').take(32).any(|(at, _)| compile(&included[..at]).is_some()) {
        return None;
    }
    Some((Some(compile(&format!("^(?:{excluded})"))?), compile(&format!("^(?:{included})"))?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leading_exclusion_is_the_only_look_around() {
        let pattern = Pattern::new(r"^(?!(amq|tmp)\.|\)).*(a|b)$").unwrap();
        let matched = ["x.amq.a", "amq.a", "tmp.b", ")a", "c"].map(|name| pattern.matches(name));
        assert_eq!(matched, [true, false, false, false, false]);
        for text in ["(", "a(?!b)", "^(?!a)b|a", r"(a)\1"] {
            assert!(Pattern::new(text).is_err(), "{text}");
        }
    }
}
