//! The keyword `format`. `boon` has the checks, and this module corrects a few of them.

use std::sync::LazyLock;

use boon::{Draft, SchemaIndex, Schemas};
use regex::Regex;
use serde_json::{Value, json};

use super::keywords::compiler;

/// The formats that are checked. `regex` is not, because that takes `boon` quadratic time.
const NAMES: [&str; 19] = [
    "date-time",
    "date",
    "time",
    "duration",
    "period",
    "uuid",
    "email",
    "idn-email",
    "hostname",
    "idn-hostname",
    "ipv4",
    "ipv6",
    "uri",
    "uri-reference",
    "uri-template",
    "iri",
    "iri-reference",
    "json-pointer",
    "relative-json-pointer",
];

/// A schema for each of [`NAMES`], because `boon` does not export its functions.
static CHECKS: LazyLock<(Schemas, Vec<SchemaIndex>)> = LazyLock::new(|| {
    let (mut compiler, mut schemas) = (compiler(), Schemas::new());
    compiler.set_default_draft(Draft::V7);
    let indexes = NAMES.map(|name| {
        let url = format!("schema:{name}");
        compiler.add_resource(&url, json!({ "format": name })).expect("the URL is valid");
        compiler.compile(&url, &mut schemas).expect("the schema is valid")
    });
    (schemas, indexes.to_vec())
});

/// RFC 6570, section 2, with apostrophes as in its erratum.
static URI_TEMPLATE: LazyLock<Regex> = LazyLock::new(|| {
    let encoded = "%[0-9A-Fa-f]{2}";
    let word = format!("(?:[0-9A-Za-z_]|{encoded})+");
    let variable = format!(r"{word}(?:\.{word})*(?::[1-9][0-9]{{0,3}}|\*)?");
    let expression = format!(r"\{{[+#./;?&=,!@|]?{variable}(?:,{variable})*\}}");
    let literal = r#"[^\x00-\x20\x7F"%<>\\^`{|}]"#;
    Regex::new(&format!("^(?:{literal}|{encoded}|{expression})*$")).expect("the pattern is valid")
});

/// ISO 8601, which unlike RFC 3339 has signs and fractions, and can omit any unit.
static DURATION: LazyLock<Regex> = LazyLock::new(|| {
    let date = "(?:[0-9]+Y)?(?:[0-9]+M)?(?:[0-9]+W)?(?:[0-9]+D)?";
    let time = r"(?:[0-9]+H)?(?:[0-9]+M)?(?:[0-9]+(?:\.[0-9]+)?S)?";
    Regex::new(&format!("^[-+]?P{date}(?:T{time})?$")).expect("the pattern is valid")
});

pub(super) fn is_checked(name: &str) -> bool {
    NAMES.contains(&name)
}

/// Whether `text` has the format `name`. Every text has an unknown format.
pub(super) fn matches(name: &str, text: &str) -> bool {
    match name {
        "uri-template" => URI_TEMPLATE.is_match(text),
        "email" | "idn-email" if text.starts_with('@') => false,
        _ => NAMES.iter().position(|known| *known == name).is_none_or(|index| {
            let (schemas, indexes) = &*CHECKS;
            let value = Value::from(text);
            schemas.validate(&value, indexes[index]).is_ok()
        }),
    }
}

/// Whether `text` is a wider form of the format `name`. Generators such as pydantic write these
/// forms, because `format` is only an annotation in their draft.
pub(super) fn matches_loosely(name: &str, text: &str) -> bool {
    match name {
        "date-time" | "time" => matches(name, &format!("{text}Z")),
        "duration" => DURATION.is_match(text) && !text.ends_with(['P', 'T']),
        "email" => matches("idn-email", text),
        "uri" => matches("iri", text),
        _ => false,
    }
}
