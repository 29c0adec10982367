//! Maps of settings, labels and arguments. Their values are texts, which a file may also write as
//! integers or booleans.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::LazyLock;

use kontiki_broker::topics::{queue_settings, settings as topic_settings};
use kontiki_state::settings::{Unit, Values};
use serde::de::{self, DeserializeSeed, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

/// Maximum length of the name of a nested map.
const TABLE_NAME_BYTES_MAX: usize = 255;

pub(crate) type Map = BTreeMap<String, String>;

/// Texts by name. The names in nested maps are joined with dots.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Texts(pub(crate) Map);

impl Texts {
    /// Returns settings with each duration and size in the largest unit that is exact.
    pub(crate) fn with_units(mut settings: Map) -> Self {
        for (name, value) in settings.iter_mut().filter(|(name, _)| !name.contains('.')) {
            let units: &[(&str, u64)] = match Unit::of(name) {
                Some(Unit::Time) => {
                    &[("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1_000)]
                }
                Some(Unit::Size) => &[("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)],
                None => &[],
            };
            if let Ok(number @ 1..) = value.parse::<u64>()
                && let Some((unit, size)) = units.iter().find(|it| number.is_multiple_of(it.1))
            {
                *value = format!("{}{unit}", number / size);
            }
        }
        Self(settings)
    }
}

impl Serialize for Texts {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, text)| {
            let integer = text.parse::<i64>().ok().filter(|number| number.to_string() == *text);
            let typed = integer.map(Value::from).or_else(|| text.parse().ok().map(Value::Bool));
            (name, typed.unwrap_or_else(|| text.as_str().into()))
        }))
    }
}

impl<'de> Deserialize<'de> for Texts {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut map = Map::new();
        Entry { map: &mut map, name: None }.deserialize(deserializer)?;
        Ok(Self(map))
    }
}

/// Whether the setting `name` takes a number with decimals. Elsewhere, the number 1.10 would
/// silently become the text "1.1".
fn has_decimals(name: &str) -> bool {
    // A file can have thousands of such numbers.
    static NAMES: LazyLock<Vec<&str>> = LazyLock::new(|| {
        let all = queue_settings::describe().into_iter().chain(topic_settings::describe());
        all.filter(|it| matches!(it.values, Values::Decimals(_))).map(|it| it.name).collect()
    });
    NAMES.as_slice().contains(&name)
}

/// Reads the value or nested map with this name, or else the whole map.
struct Entry<'a> {
    map: &'a mut Map,
    name: Option<String>,
}

impl<'de> DeserializeSeed<'de> for Entry<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Entry<'_> {
    type Value = ();

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self.name {
            Some(_) => "a string, an integer or a boolean",
            None => "a table of names and values",
        })
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<(), E> {
        let Some(name) = &self.name else {
            return Err(E::invalid_type(de::Unexpected::Str(text), &self));
        };
        match self.map.insert(name.clone(), text.to_owned()) {
            Some(_) => Err(E::custom(format_args!("{name} is set twice: remove one value"))),
            None => Ok(()),
        }
    }

    fn visit_bool<E: de::Error>(self, value: bool) -> Result<(), E> {
        self.visit_str(&value.to_string())
    }

    fn visit_i64<E: de::Error>(self, value: i64) -> Result<(), E> {
        self.visit_str(&value.to_string())
    }

    fn visit_u64<E: de::Error>(self, value: u64) -> Result<(), E> {
        self.visit_str(&value.to_string())
    }

    fn visit_f64<E: de::Error>(self, value: f64) -> Result<(), E> {
        if !self.name.as_deref().is_some_and(has_decimals) {
            return Err(E::invalid_type(de::Unexpected::Float(value), &self));
        }
        self.visit_str(&value.to_string())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<(), A::Error> {
        while let Some(key) = entries.next_key::<String>()? {
            let name = match &self.name {
                // The TOML parser presents a date as a map with this key.
                Some(_) if key.starts_with("$__toml") => {
                    return Err(de::Error::custom("a date or time needs quotes"));
                }
                // Each entry repeats the name of its table.
                Some(outer) if outer.len() > TABLE_NAME_BYTES_MAX => {
                    let limit = TABLE_NAME_BYTES_MAX;
                    let text = format!("a table's name exceeds {limit} bytes: quote whole names");
                    return Err(de::Error::custom(text));
                }
                Some(outer) => format!("{outer}.{key}"),
                None => key,
            };
            entries.next_value_seed(Entry { map: self.map, name: Some(name) })?;
        }
        Ok(())
    }
}
