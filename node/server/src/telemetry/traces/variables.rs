//! Reads OpenTelemetry's environment variables. An unusable value causes a warning, not an error:
//! the variables are often set for all programs of a host or namespace.

use std::ffi::OsString;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::str::FromStr;

/// The environment, and the warnings about it. No warning quotes a value, which may be a secret.
pub(super) struct Variables<'a> {
    lookup: &'a dyn Fn(&str) -> Option<OsString>,
    pub(super) warnings: Vec<String>,
}

impl<'a> Variables<'a> {
    pub(super) fn new(lookup: &'a dyn Fn(&str) -> Option<OsString>) -> Self {
        Self { lookup, warnings: Vec::new() }
    }

    /// Returns the name of an exporter variable: the one for traces if it is set, otherwise the one
    /// for all signals.
    pub(super) fn exporter_name(&self, suffix: &str) -> String {
        let name = format!("OTEL_EXPORTER_OTLP_TRACES_{suffix}");
        match (self.lookup)(&name).is_some_and(|value| !value.is_empty()) {
            true => name,
            false => format!("OTEL_EXPORTER_OTLP_{suffix}"),
        }
    }

    /// Returns a variable's value. An empty variable counts as unset.
    pub(super) fn text(&mut self, name: &str) -> Option<String> {
        let Ok(text) = (self.lookup)(name)?.into_string() else {
            self.ignore(name, "UTF-8 text");
            return None;
        };
        Some(text.trim().to_owned()).filter(|text| !text.is_empty())
    }

    /// Returns the choice that a variable names, in any case.
    pub(super) fn choice(&mut self, name: &str, choices: &[&'static str]) -> Option<&'static str> {
        let text = self.text(name)?;
        let found = choices.iter().copied().find(|choice| choice.eq_ignore_ascii_case(&text));
        if found.is_none() {
            self.ignore(name, &format!("one of {}", choices.join(", ")));
        }
        found
    }

    pub(super) fn is_true(&mut self, name: &str) -> bool {
        self.choice(name, &["true", "false"]) == Some("true")
    }

    pub(super) fn number<T>(&mut self, name: &str, range: RangeInclusive<T>) -> Option<T>
    where
        T: FromStr + PartialOrd + Display,
    {
        let number = self.text(name)?.parse::<T>().ok().filter(|number| range.contains(number));
        if number.is_none() {
            self.ignore(name, &format!("a number from {} to {}", range.start(), range.end()));
        }
        number
    }

    /// Returns the percent-decoded entries of a list such as `a=1,b=2` for which `is_valid` holds.
    pub(super) fn pairs(
        &mut self,
        name: &str,
        is_valid: fn(&str, &str) -> bool,
    ) -> Vec<(String, String)> {
        let (text, mut pairs) = (self.text(name).unwrap_or_default(), Vec::new());
        for (number, entry) in (1_u32..).zip(text.split_terminator(',')) {
            let pair = entry.split_once('=').and_then(|(key, value)| {
                let value =
                    percent_encoding::percent_decode_str(value.trim()).decode_utf8().ok()?;
                Some((key.trim().to_owned(), value.into_owned()))
            });
            match pair.filter(|(key, value)| !key.is_empty() && is_valid(key, value)) {
                Some(pair) => pairs.push(pair),
                None => self.ignore(&format!("entry {number} of {name}"), "NAME=VALUE"),
            }
        }
        pairs
    }

    fn ignore(&mut self, name: &str, expected: &str) {
        self.warnings.push(format!("ignoring {name}: expected {expected}"));
    }
}
