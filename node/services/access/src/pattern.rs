//! Regular expressions over names, as in RabbitMQ's permissions and policies.

use kontiki_base::Error;
use regex::{Regex, RegexBuilder};

use crate::pcre;

/// Maximum memory of one compiled expression.
const COMPILED_BYTES_MAX: usize = 1 << 20;
/// The longest name of a queue or exchange. Permissions are checked before names are validated, and
/// the work between two backtracking steps grows with the name.
const NAME_BYTES_MAX: usize = 1_024;

/// A compiled regular expression that may match anywhere in a name.
#[derive(Debug, Clone)]
pub struct Pattern {
    text: String,
    matcher: Matcher,
}

#[derive(Debug, Clone)]
enum Matcher {
    /// `^name$`. Some frameworks create such a policy for each queue, so it must compile quickly.
    Exact(String),
    /// The syntax of the `regex` crate, after an optional `^(?!excluded)`.
    Linear { excluded: Option<Regex>, included: Regex },
    /// Other PCRE syntax.
    Backtracking(Box<fancy_regex::Regex>),
}

impl Pattern {
    /// Compiles an expression.
    ///
    /// # Errors
    /// The expression is invalid, unsupported or too large.
    pub fn new(text: &str) -> Result<Self, Error> {
        // The linear matcher comes first even where its syntax differs from PCRE's, so that stored
        // permissions keep their meaning.
        let whole = || Some(Matcher::Linear { excluded: None, included: compile(text)? });
        let matcher = exact(text).or_else(whole).or_else(|| with_exclusion(text));
        let matcher = match matcher {
            Some(matcher) => matcher,
            None => Matcher::Backtracking(Box::new(pcre::compile(text).map_err(|expected| {
                Error::invalid("pattern", format_args!("{:?}", format!("{text:.255}")), expected)
            })?)),
        };
        Ok(Self { text: text.to_owned(), matcher })
    }

    /// Whether the pattern matches `name`. A match that exceeds the backtracking limit fails, as in
    /// RabbitMQ. That limit counts steps, so all nodes get the same result.
    pub fn matches(&self, name: &str) -> bool {
        match &self.matcher {
            Matcher::Exact(exact) => exact == name,
            Matcher::Linear { excluded, included } => {
                included.is_match(name) && !excluded.as_ref().is_some_and(|it| it.is_match(name))
            }
            Matcher::Backtracking(regex) => {
                name.len() <= NAME_BYTES_MAX && regex.is_match(name).unwrap_or(false)
            }
        }
    }

    /// Whether the pattern uses syntax that cannot be matched in linear time.
    pub fn needs_backtracking(&self) -> bool {
        matches!(self.matcher, Matcher::Backtracking(_))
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

fn exact(text: &str) -> Option<Matcher> {
    let mut chars = text.strip_prefix('^')?.strip_suffix('$')?.chars();
    let mut name = String::new();
    while let Some(next) = chars.next() {
        name.push(match next {
            '\\' => chars.next().filter(|escaped| ". -#".contains(*escaped))?,
            plain if plain.is_alphanumeric() || "_-:/".contains(plain) => plain,
            _ => return None,
        });
    }
    Some(Matcher::Exact(name))
}

fn with_exclusion(text: &str) -> Option<Matcher> {
    let rest = text.strip_prefix("^(?!")?;
    // Find the `)` that closes the leading `^(?!`: it is the first one before which the text is a
    // valid regular expression.
    let mut ends = rest.match_indices(')').map(|(at, _)| at).take(32);
    let end = ends.find(|end| compile(&rest[..*end]).is_some())?;
    let (excluded, included) = (&rest[..end], &rest[end + 1..]);
    // Leave out patterns such as `^(?!x)a|b`, in which the lookahead applies only to the first
    // alternative.
    if included.match_indices('|').take(32).any(|(at, _)| compile(&included[..at]).is_some()) {
        return None;
    }
    let excluded = Some(compile(&format!("^(?:{excluded})"))?);
    Some(Matcher::Linear { excluded, included: compile(&format!("^(?:{included})"))? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leading_exclusion_needs_no_backtracking() {
        let pattern = Pattern::new(r"^(?!(amq|tmp)\.|\)).*(a|b)$").unwrap();
        let matched = ["x.amq.a", "amq.a", "tmp.b", ")a", "c"].map(|name| pattern.matches(name));
        assert_eq!(matched, [true, false, false, false, false]);
        assert!(!pattern.needs_backtracking());
        for text in ["a(?!b)", "^(?!a)b|a", r"(a)\1"] {
            assert!(Pattern::new(text).unwrap().needs_backtracking(), "{text}");
        }
    }

    #[test]
    fn pcre_syntax_matches_as_in_rabbitmq() {
        for (text, matched, unmatched) in [
            (r"^Sales\.a\ b-c$", "Sales.a b-c", "Sales.a b-cd"),
            (r"^a.b$", "a-b", "ab"),
            (r"^a\$", "a$", "a"),
            (r"^orders\.(?!dlq).*", "orders.new", "orders.dlq"),
            (r"^(?!amq\.)(?!.*\.dlq$).*", "a.dlq.b", "a.dlq"),
            (r"^((?!retry).)*$", "jobs", "jobs.retry.1"),
            (r"^(?=.*eu)(?=.*prod)", "prod.eu", "prod.us"),
            (r".*(?<!\.dlq|_error)$", "jobs", "jobs_error"),
            (r"(?i)^(?!AMQ\.)", "jobs", "amq.gen"),
            (r"^(\w+)\.\1$", "a.a", "a.b"),
            (r"^(?P<n>a)(?P=n)", "aa", "ab"),
            (r"^(?>a+)b\Z", "aab", "aaa"),
            (r"^\Qa.b\E$", "a.b", "a-b"),
            (r"^[\w-.]+$", "a-b.c", "a/b"),
            (r"^[a[]\h{id}\<$", "[ {id}<", "[a{id}<"),
            (r"^(?=.)[]a\-z][^\d][[:upper:]]", "-xA", "bxA"),
        ] {
            let pattern = Pattern::new(text).unwrap();
            assert!(pattern.matches(matched) && !pattern.matches(unmatched), "{text}");
        }
    }

    #[test]
    fn the_longest_names_are_within_the_backtracking_limit() {
        for text in [r"^((?!retry).)*$", r"^(?!amq\.)(?!.*\.dlq$).*", r".*(?<!\.dlq)$", "(?<=q)$"] {
            assert!(Pattern::new(text).unwrap().matches(&"q".repeat(255)), "{text}");
        }
    }

    #[test]
    fn exceeding_the_backtracking_limit_is_not_a_match() {
        // The lookahead matches neither name, but finding that out takes exponential time.
        let pattern = Pattern::new(r"^x(?!(a|a)+\1b)").unwrap();
        assert!(pattern.matches("xaaa"));
        assert!(!pattern.matches(&format!("x{}", "a".repeat(200))));
    }

    #[test]
    fn a_name_that_no_resource_can_have_is_not_searched() {
        let pattern = Pattern::new("(?=q)").unwrap();
        assert!(pattern.matches(&"q".repeat(NAME_BYTES_MAX)));
        assert!(!pattern.matches(&"q".repeat(NAME_BYTES_MAX + 1)));
    }

    #[test]
    fn invalid_and_unbounded_patterns_are_rejected() {
        let nested = r"((?=((?=((?=a).)*).)*).)*";
        for text in ["(", "*.dlq", r"a\", r"(a\g<1>?)", "((?=a)b?){60000}", nested, r"(?=a)\pL"] {
            assert!(Pattern::new(text).is_err(), "{text}");
        }
    }
}
