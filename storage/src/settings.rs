//! Declares the settings of a node. Every crate with a section of the configuration uses this
//! module; it is here because storage is the lowest of them.

use std::ops::RangeInclusive;

/// Declares one section of the configuration: a struct with a public field for each entry, its
/// `Default`, the method `check_ranges`, and the [`Settings`] that `kontiki config print` shows.
///
/// ```text
/// kontiki_storage::settings! {
///     /// Limits on reads.
///     pub struct FetchOptions;
///
///     /// Retry delay suggested to a throttled client. {min} ..= {max}; default {default}.
///     retry_after_ms: u32 = 100, range 1..=60_000;
///     /// Whether reads are cached. Default {default}.
///     cache: bool = true;
/// }
/// ```
///
/// Only integers can have a range. In the printed description, the entry's values replace `{min}`,
/// `{max}` and `{default}`. Other rules belong in a function `validate` beside the table.
#[macro_export]
macro_rules! settings {
    (
        $(#[doc = $section_doc:literal])+
        pub struct $section:ident;
        $(
            $(#[doc = $doc:literal])+
            $(#[serde $serde:tt])?
            $name:ident: $type:ty = $default:expr $(, range $range:expr)?;
        )+
    ) => {
        $(#[doc = $section_doc])+
        #[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
        #[serde(deny_unknown_fields, default)]
        pub struct $section {
            $(
                $(#[doc = $doc])+
                $(#[serde $serde])?
                pub $name: $type,
            )+
        }

        impl Default for $section {
            fn default() -> Self {
                Self { $($name: $default,)+ }
            }
        }

        impl $section {
            /// Checks the settings that have a range, but not those of nested sections. `section`
            /// is the name of this section in the configuration file.
            pub fn check_ranges(&self, section: &str) -> Result<(), $crate::settings::OutOfRange> {
                $crate::settings::check_ranges(section, &[
                    $($((stringify!($name), $crate::settings::to_u64(self.$name), $range),)?)+
                ])
            }
        }

        impl $crate::settings::Settings for $section {
            const ALL: &'static [$crate::settings::Setting] = &[$(
                $crate::settings::Setting::new(stringify!($name), concat!($($doc),+))
                    $(.with_range($range))?,
            )+];
        }
    };
}

/// A section of the configuration, declared with [`settings!`](crate::settings!).
pub trait Settings: Default + serde::Serialize {
    /// The entries in the order of their declaration, including nested sections.
    const ALL: &'static [Setting];
}

/// The declaration of one setting.
#[derive(Debug)]
pub struct Setting {
    /// The name within its section.
    pub name: &'static str,
    /// The doc comment, with its placeholders.
    pub description: &'static str,
    /// The accepted values, if they are a range of integers.
    pub range: Option<RangeInclusive<u64>>,
}

impl Setting {
    /// Creates a setting without a range.
    pub const fn new(name: &'static str, description: &'static str) -> Self {
        Self { name, description, range: None }
    }

    /// Adds a range.
    pub const fn with_range(self, range: RangeInclusive<u64>) -> Self {
        Self { range: Some(range), ..self }
    }
}

/// A setting that failed validation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct InvalidOption {
    /// Full key, such as `raft.heartbeat_ms`.
    pub key: String,
    /// The error message, which includes the key.
    pub text: String,
}

impl InvalidOption {
    /// Creates an error whose message is `key` followed by `problem`.
    pub fn new(key: &str, problem: &str) -> Self {
        Self { key: key.to_owned(), text: format!("{key} {problem}") }
    }
}

/// A setting whose value is outside its range.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{key} = {value}: must be {min} to {max}")]
pub struct OutOfRange {
    /// Full key, such as `raft.heartbeat_ms`.
    pub key: String,
    /// The configured value.
    pub value: u64,
    /// The smallest accepted value.
    pub min: u64,
    /// The largest accepted value.
    pub max: u64,
}

impl OutOfRange {
    /// Describes the range, such as "at least 1 MiB".
    pub fn rule(&self) -> String {
        let (min, max) = (quantity(&self.key, self.min), quantity(&self.key, self.max));
        match (self.min, self.max) {
            (0, _) => format!("at most {max}"),
            (_, u64::MAX) => format!("at least {min}"),
            (_, _) => format!("{min} to {max}"),
        }
    }

    /// Returns the error in the wording of the sections `[storage]` and `[segments]`.
    pub fn into_storage_error(self) -> InvalidOption {
        let rule = self.rule().replace(',', "");
        InvalidOption::new(&self.key, &format!("must be {rule}, but is {}", self.value))
    }
}

impl From<OutOfRange> for InvalidOption {
    fn from(error: OutOfRange) -> Self {
        Self { text: error.to_string(), key: error.key }
    }
}

/// Fails for the first setting outside its range. Each entry is a name, a value and a range.
pub fn check_ranges(
    section: &str,
    settings: &[(&str, u64, RangeInclusive<u64>)],
) -> Result<(), OutOfRange> {
    for (name, value, range) in settings {
        if !range.contains(value) {
            let key = format!("{section}.{name}");
            return Err(OutOfRange { key, value: *value, min: *range.start(), max: *range.end() });
        }
    }
    Ok(())
}

/// Converts an integer setting for the range check. A negative value counts as 0.
pub fn to_u64(value: impl TryInto<u64>) -> u64 {
    value.try_into().unwrap_or(0)
}

/// Formats a value of the setting `name`: a size in its largest exact unit, such as "64 KiB", and
/// any other number with separators, such as "65,535".
pub fn quantity(name: &str, number: u64) -> String {
    for (unit, size) in [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)] {
        if name.contains("bytes") && number > 0 && number.is_multiple_of(size) {
            return format!("{} {unit}", with_separators(number / size));
        }
    }
    with_separators(number)
}

fn with_separators(number: u64) -> String {
    if number < 1_000 {
        return number.to_string();
    }
    format!("{},{:03}", with_separators(number / 1_000), number % 1_000)
}
