//! Wildcard patterns, in which `*` matches zero or more characters.

/// A wildcard pattern, split into literal segments at each `*`.
#[derive(Debug)]
pub(crate) struct Wildcard {
    first: Box<str>,
    /// The literal text after each `*` in the pattern; empty if there is no `*`.
    rest: Vec<Box<str>>,
}

impl Wildcard {
    /// Parses a pattern. `\*` is a literal asterisk and `\\` a literal backslash.
    pub(crate) fn parse(pattern: &str) -> Result<Self, &'static str> {
        let mut parts = vec![String::new()];
        let mut chars = pattern.chars();
        let mut follows_star = false;
        while let Some(ch) = chars.next() {
            let literal = match ch {
                '*' if follows_star => {
                    return Err("consecutive `*` are not allowed: use a single `*`");
                }
                '*' => {
                    follows_star = true;
                    parts.push(String::new());
                    continue;
                }
                '\\' => match chars.next() {
                    Some(escaped @ ('*' | '\\')) => escaped,
                    Some(_) | None => {
                        return Err(
                            "invalid escape sequence: `\\` must be followed by `*` or `\\`",
                        );
                    }
                },
                other => other,
            };
            follows_star = false;
            if let Some(part) = parts.last_mut() {
                part.push(literal);
            }
        }
        let mut parts = parts.into_iter().map(String::into_boxed_str);
        let first = parts.next().unwrap_or_default();
        Ok(Self { first, rest: parts.collect() })
    }

    /// Returns the part of the matching cost that is due to wildcards: two steps per `*`, capped at
    /// twice the input length `bytes`.
    pub(crate) fn segment_steps(&self, bytes: usize) -> usize {
        self.rest.len().min(bytes).saturating_mul(2)
    }

    pub(crate) fn matches(&self, text: &str) -> bool {
        let Some((last, middle)) = self.rest.split_last() else { return *self.first == *text };
        let Some(mut text) = text.strip_prefix(&*self.first) else { return false };
        // Taking the earliest match of each segment leaves the most input for the following ones.
        for part in middle {
            let Some((_, after)) = text.split_once(&**part) else { return false };
            text = after;
        }
        text.ends_with(&**last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn asterisk_matches_any_characters() {
        let table = [
            ("*", "", true),
            ("*", "tea", true),
            ("green*", "green tea", true),
            ("*tea", "green tea", true),
            ("*tea", "teapot", false),
            ("g*n*a", "green tea", true),
            ("g*n*a", "gna", true),
            ("ab*ba", "aba", false),
            ("a*b*b", "ab", false),
            ("tea", "tea", true),
            ("tea", "teas", false),
            ("a\\*b", "a*b", true),
            ("a\\*b", "axb", false),
            ("a\\\\*", "a\\x", true),
            ("Ü*ß", "Übergroß", true),
        ];
        for (pattern, text, expected) in table {
            let wildcard = Wildcard::parse(pattern).unwrap();
            assert_eq!(wildcard.matches(text), expected, "{pattern} on {text}");
        }
        for pattern in ["**", "a**b", "\\x", "\\"] {
            assert!(Wildcard::parse(pattern).is_err(), "{pattern}");
        }
    }
}
