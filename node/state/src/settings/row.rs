//! A row of a table of settings: the declaration of one setting, from which its parsing, printing,
//! range check, help text, form field and entry in the manual follow.

use super::format::{Format, OutOfRange, Values};
use crate::level::FeatureLevel;

/// The declaration of a setting that is read from an `R` and written to a `W`.
pub struct Row<R: 'static, W: 'static = R> {
    /// The name that clients use.
    pub name: &'static str,
    /// The description in Markdown: a summary, and then optional paragraphs with details.
    pub(crate) doc: &'static str,
    pub(crate) field: &'static dyn AnyField<R, W>,
    /// The text in `--help` instead of the summary, or empty. `{default}` stands for the default.
    /// Long lines are wrapped.
    pub(crate) help: &'static str,
    /// The feature level that introduces the setting.
    pub(crate) level: FeatureLevel,
    /// Whether a queue refuses a change of the setting. Topics do not use it.
    pub(crate) is_fixed: bool,
}

/// A setting as the command line, the console and the manual present it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Description {
    /// The name that clients use.
    pub name: &'static str,
    /// One or two sentences in Markdown.
    pub summary: String,
    /// Further sentences for the manual, if any.
    pub details: String,
    /// The text in `--help`, without formatting.
    pub help: String,
    /// The value in a new topic or queue.
    pub default: String,
    /// The accepted values.
    pub values: Values,
}

impl<R: 'static, W: 'static> Row<R, W> {
    pub(crate) const fn new(
        name: &'static str,
        doc: &'static str,
        field: &'static dyn AnyField<R, W>,
    ) -> Self {
        Self { name, doc, field, help: "", level: FeatureLevel::OLDEST, is_fixed: false }
    }

    /// Parses `text` and stores the value. The error describes the expected text.
    pub fn parse(&self, settings: &mut W, text: &str) -> Result<(), String> {
        self.field.parse(settings, self.name, text)
    }

    /// Returns the setting's value as text.
    pub fn show(&self, settings: &R) -> String {
        self.field.show(settings)
    }

    /// Describes the setting. `defaults` are the settings of a new topic or queue.
    pub fn describe(&self, defaults: &R) -> Description {
        let one_line = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
        let (summary, details) = self.doc.split_once("\n\n").unwrap_or((self.doc, ""));
        let (summary, details) = (one_line(summary), one_line(details));
        let default = self.show(defaults);
        let values = self.field.values();
        let help = if self.help.is_empty() {
            generated_help(&summary, &values, &default)
        } else {
            self.help.replace("{default}", &default)
        };
        Description { name: self.name, summary, details, help, default, values }
    }
}

fn generated_help(summary: &str, values: &Values, default: &str) -> String {
    let choices = match values {
        Values::Keywords(words) => format!(" Values: {}.", words.join(", ")),
        Values::Integers(_) | Values::Decimals(_) | Values::Text => String::new(),
    };
    let default = if default.is_empty() { "none" } else { default };
    format!("{}{choices} Default: {default}.", summary.replace('`', ""))
}

/// The format of a setting, and the place of its value.
pub(crate) struct Field<R, W, T, F> {
    pub(crate) format: F,
    pub(crate) get: fn(&R) -> T,
    pub(crate) set: fn(&mut W, T),
}

/// A [`Field`] without the type of its value, so that one table can hold all settings.
pub(crate) trait AnyField<R, W>: Sync {
    fn parse(&self, settings: &mut W, name: &str, text: &str) -> Result<(), String>;
    fn show(&self, settings: &R) -> String;
    fn values(&self) -> Values;
    fn check(&self, settings: &R) -> Result<(), OutOfRange>;
}

impl<R, W, T, F: Format<T>> AnyField<R, W> for Field<R, W, T, F> {
    fn parse(&self, settings: &mut W, name: &str, text: &str) -> Result<(), String> {
        (self.set)(settings, self.format.parse(name, text)?);
        Ok(())
    }

    fn show(&self, settings: &R) -> String {
        self.format.show(&(self.get)(settings))
    }

    fn values(&self) -> Values {
        self.format.values()
    }

    fn check(&self, settings: &R) -> Result<(), OutOfRange> {
        self.format.check(&(self.get)(settings))
    }
}
