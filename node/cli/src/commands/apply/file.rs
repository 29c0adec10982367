//! Reads and writes the TOML file of definitions, and finds the line of each key.

use std::collections::BTreeMap;
use std::path::Path;

use kontiki_definitions::{DEFINITIONS_MAX, Definition, KINDS, Owner, bytes_max};
use kontiki_state::catalog::schemas::TEXT_BYTES_MAX;
use toml::Spanned;
use toml::de::{DeTable, DeValue, ValueDeserializer};

use super::sections;
use crate::commands::CommandError;
use crate::commands::output::{self, counted};
use crate::commands::schema::input::{display, read_text};

/// Maximum number of errors that are reported.
const ERRORS_MAX: usize = 100;
/// The keys of a table with a longer name get the line of their definition.
const TABLE_NAME_BYTES_MAX: usize = 255;
const HEADER: &str = "# Definitions for `kontiki apply`. With rules, bindings or permissions, add \
                      the line\n# owner = \"NAME\", with a name that no other file uses.\n";

/// A byte offset in a section, and the error there.
type Fault = (usize, String);

/// The lines of a definition.
struct Entry {
    line: usize,
    /// The lines of keys. A setting, label or argument is listed by its own name.
    keys: Box<[(Box<str>, usize)]>,
}

/// The places of the definitions in a file.
pub(super) struct File {
    name: String,
    entries: Vec<Entry>,
}

/// Parses the sections of a file in order.
#[derive(Default)]
struct Parser {
    entries: Vec<Entry>,
    /// The definitions in the form of the API.
    definitions: Vec<String>,
    bytes: usize,
    bytes_max: usize,
    owner: Option<String>,
    previous_owner: Option<String>,
    /// Errors with their lines.
    errors: Vec<(usize, String)>,
    /// The number of lines before the current section, and the offsets of its line ends.
    lines: (usize, Vec<usize>),
}

/// Prints the errors and fails, if there are any.
pub(super) fn refuse(errors: &[String]) -> Result<(), CommandError> {
    if errors.is_empty() {
        return Ok(());
    }
    errors.iter().for_each(|error| output::notice(error));
    let count = counted(errors.len() as u64, "error");
    Err(CommandError::usage(format!("{count}; nothing was changed")))
}

pub(super) fn render(definitions: &[Definition]) -> Result<String, CommandError> {
    let mut text = HEADER.to_owned();
    for one in definitions {
        let table = toml::to_string(&BTreeMap::from([(one.kind(), [one])]));
        text.push('\n');
        text += &table.map_err(|error| CommandError::failed(error.to_string()))?;
    }
    Ok(text)
}

/// Reads a file with Unix line ends, so that its filters and schemas do not depend on the system
/// that checked it out.
fn read(path: &Path, bytes_max: usize) -> Result<String, CommandError> {
    Ok(read_text(path, bytes_max)?.replace("\r\n", "\n").replace('\r', "\n"))
}

impl File {
    /// Returns the file, and the texts to plan: its definitions, followed by its owner.
    pub(super) fn read(
        path: &Path,
        default_owner: Option<String>,
    ) -> Result<(Self, Vec<String>), CommandError> {
        let memory_bytes = kontiki_server::usable_memory();
        let text = read(path, bytes_max(memory_bytes))?;
        let (file, texts, errors) = Self::parse(path, &text, default_owner, memory_bytes);
        refuse(&errors).map(|()| (file, texts))
    }

    fn parse(
        path: &Path,
        text: &str,
        owner: Option<String>,
        memory_bytes: usize,
    ) -> (Self, Vec<String>, Vec<String>) {
        let mut parser = Parser { owner, bytes_max: bytes_max(memory_bytes), ..Parser::default() };
        let sections = sections::split(text, memory_bytes).unwrap_or_else(|(offset, error)| {
            parser.errors.push((text[..offset].matches('\n').count() + 1, error));
            Vec::new()
        });
        for range in sections {
            if parser.errors.len() >= ERRORS_MAX || !parser.add_section(&text[range], path) {
                break;
            }
        }
        let Parser { entries, mut definitions, owner, previous_owner, mut errors, .. } = parser;
        if let Some(name) = owner {
            definitions.push(Owner { name, previous: previous_owner }.to_json());
        } else if previous_owner.is_some() {
            errors.push((1, "previous_owner needs an owner: add one".to_owned()));
        }
        errors.sort();
        let name = display(path);
        let located = |(line, error): (usize, String)| format!("{name}: line {line}: {error}");
        let errors = errors.into_iter().take(ERRORS_MAX).map(located).collect();
        (Self { name, entries }, definitions, errors)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the line of a key of a definition, or else the definition's first line.
    pub(super) fn line(&self, index: Option<u32>, key: &str) -> Option<usize> {
        let entry = self.entries.get(index? as usize)?;
        Some(entry.keys.iter().find(|(name, _)| **name == *key).map_or(entry.line, |it| it.1))
    }

    /// Returns the file's name and the [`line`](Self::line), for a message.
    pub(super) fn place(&self, index: Option<u32>, key: &str) -> String {
        let line = self.line(index, key).map(|line| format!(": line {line}"));
        format!("{}{}", self.name, line.unwrap_or_default())
    }
}

impl Parser {
    /// Returns whether the next section can follow.
    fn add_section(&mut self, text: &str, path: &Path) -> bool {
        let ends = text.match_indices('\n').map(|(offset, _)| offset).collect();
        self.lines = (self.lines.0 + self.lines.1.len(), ends);
        let root = match DeTable::parse(text) {
            Ok(root) => root.into_inner(),
            Err(error) => {
                let (offset, message) = fault(&error, 0);
                let line = text.lines().nth(self.line_at(offset) - self.lines.0 - 1);
                // Escaping reveals invisible characters, such as a pasted no-break space.
                let shown: String = line.unwrap_or_default().escape_debug().take(200).collect();
                let shown = shown.replace("\\\"", "\"").replace("\\'", "'");
                self.refuse((offset, format!("invalid TOML in `{shown:.80}`: {message}")));
                return false;
            }
        };
        for (kind, table) in self.tables(root) {
            let offset = table.span().start;
            if let Err((offset, error)) = self.add(kind, table, path) {
                self.refuse((offset, format!("{kind}: {error}")));
            }
            if self.entries.len() > DEFINITIONS_MAX || self.bytes > self.bytes_max {
                let limit =
                    format!("{DEFINITIONS_MAX} definitions, or {} bytes of them", self.bytes_max);
                self.refuse((offset, format!("the file has more than {limit}: split it")));
                return false;
            }
        }
        true
    }

    /// Stores the owner, and returns the tables of the definitions in the order of their lines.
    fn tables<'a>(&mut self, root: DeTable<'a>) -> Vec<(&'static str, Spanned<DeValue<'a>>)> {
        let mut all = Vec::new();
        for (key, value) in root {
            let (offset, key) = (key.span().start, key.into_inner());
            match (&*key, KINDS.iter().find(|kind| **kind == key), value.into_inner()) {
                (_, Some(kind), DeValue::Array(tables)) => {
                    all.extend(tables.into_iter().map(|table| (*kind, table)));
                }
                (_, Some(kind), _) => {
                    self.refuse((offset, format!("begin each {kind} with the line [[{kind}]]")));
                }
                ("owner", _, DeValue::String(name)) => self.owner = Some(name.into()),
                ("previous_owner", _, DeValue::String(it)) => self.previous_owner = Some(it.into()),
                ("owner" | "previous_owner", ..) => {
                    self.refuse((offset, format!("write the {key} as {key} = \"NAME\"")));
                }
                _ => {
                    let kinds = KINDS.join(", ");
                    self.refuse((offset, format!("unknown kind {key:?}, expected one of {kinds}")));
                }
            }
        }
        all.sort_by_key(|(_, table)| table.span().start);
        all
    }

    fn refuse(&mut self, (offset, error): Fault) {
        self.errors.push((self.line_at(offset), error));
    }

    fn line_at(&self, offset: usize) -> usize {
        self.lines.0 + self.lines.1.partition_point(|end| *end < offset) + 1
    }

    fn add(&mut self, kind: &str, table: Spanned<DeValue<'_>>, path: &Path) -> Result<(), Fault> {
        let (offset, mut keys) = (table.span().start, BTreeMap::new());
        for (key, value) in table.get_ref().as_table().into_iter().flatten() {
            keys.insert(key.get_ref().to_string(), key.span().start);
            collect_keys(value.get_ref(), "", &mut keys);
        }
        let definition = Definition::read(kind, ValueDeserializer::from(table));
        let mut definition = definition.map_err(|error| fault(&error, offset))?;
        if let Definition::Schema(schema) = &mut definition
            && schema.text.is_empty()
            && let Some(name) = schema.file.take()
        {
            let at = *keys.get("file").unwrap_or(&offset);
            let text = read(&path.with_file_name("").join(name), TEXT_BYTES_MAX);
            schema.text = text.map_err(|error| (at, error.to_string()))?;
            keys.insert("text".to_owned(), at);
        }
        let json = definition.to_json();
        self.bytes += json.len();
        self.definitions.push(json);
        let keys = keys.into_iter().map(|(key, at)| (key.into(), self.line_at(at))).collect();
        self.entries.push(Entry { line: self.line_at(offset), keys });
        Ok(())
    }
}

fn fault(error: &toml::de::Error, fallback: usize) -> Fault {
    (
        error.span().map_or(fallback, |span| span.start),
        error.message().replace("expected u32", "expected a positive integer without quotes"),
    )
}

/// The parser limits the depth of tables, and so this recursion.
fn collect_keys(table: &DeValue<'_>, prefix: &str, keys: &mut BTreeMap<String, usize>) {
    let table = table.as_table().filter(|_| prefix.len() <= TABLE_NAME_BYTES_MAX);
    for (key, value) in table.into_iter().flatten() {
        let name = format!("{prefix}{}", key.get_ref());
        collect_keys(value.get_ref(), &format!("{name}."), keys);
        keys.entry(name).or_insert(key.span().start);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::sections::MEMORY_BYTES_MIN;
    use super::*;

    const QUEUE: &str = "# jobs\n[[queue]]\nname = 'a'\n";

    fn parse(text: &str) -> (File, Vec<String>) {
        let (file, _, errors) = File::parse(Path::new("f"), text, None, MEMORY_BYTES_MIN);
        (file, errors)
    }

    #[test]
    fn the_owner_follows_the_definitions() {
        let text = format!("owner = 'a'\nprevious_owner = 'b'\n{QUEUE}");
        let expected = [r#"{"queue":{"name":"a"}}"#, r#"{"owner":{"name":"a","previous":"b"}}"#];
        let texts = |text: &str, default: &str| {
            File::parse(Path::new("f"), text, Some(default.to_owned()), MEMORY_BYTES_MIN).1
        };
        assert_eq!(texts(&text, "chart"), expected);
        assert_eq!(texts(&text.replace("owner = 'a'", ""), "a"), expected);
        for wrong in ["owner = 1", "[[owner]]", "previous_owner = 'b'"] {
            assert_eq!(parse(wrong).1.len(), 1, "{wrong}");
        }
    }

    #[test]
    fn a_large_file_is_split_only_between_definitions_and_keeps_its_lines() {
        let one = "[[schema]]\nsubject='s'\nversion=1\nformat='json'\ntext='''\n[[role]]\n'''\n\
                   [[schema.references]]\nname='n'\nsubject='t'\nversion=1\n";
        let text = one.repeat(2_000);
        assert!(sections::split(&text, MEMORY_BYTES_MIN).unwrap().len() > 2);
        let (file, errors) = parse(&format!("{text}[[role]]"));
        assert_eq!(errors, ["f: line 22001: role: missing field `name`"]);
        assert_eq!((file.entries.len(), file.line(Some(1_999), "format")), (2_000, Some(21_993)));
    }

    #[test]
    fn a_file_that_would_need_too_much_memory_is_refused() {
        for (text, expected) in [
            (format!("role = [{}]", "{name='a'},".repeat(50_000)), "without a header"),
            ("[[queue]]\nsettings.a.b.c.d.e.f.g.h.i=1\n".repeat(50_001), "500000 keys"),
            ("[[role]]\nname='a'\n".repeat(DEFINITIONS_MAX + 1), "100000 definitions"),
        ] {
            let errors = parse(&text).1;
            assert!(matches!(&errors[..], [error] if error.contains(expected)), "{errors:?}");
        }
    }

    #[test]
    fn more_memory_admits_a_larger_file() {
        let text = format!("role = [{}]", "{name='a'},".repeat(50_000));
        let (file, _, errors) = File::parse(Path::new("f"), &text, None, 2 * MEMORY_BYTES_MIN);
        assert_eq!((file.entries.len(), errors.len()), (50_000, 0));
        assert_eq!([1, 2, 99].map(|it| bytes_max(it * MEMORY_BYTES_MIN) >> 20), [32, 64, 64]);
    }

    #[test]
    fn an_error_names_its_line() {
        for (rest, expected) in [
            ("lease_ms = 1", "4: queue: unknown field `lease_ms`"),
            ("settings.lease_ms = 30s", "4: invalid TOML"),
            ("name = 'b'", "4: invalid TOML in `name = 'b'`: duplicate key"),
            ("a =\u{a0}1", r"4: invalid TOML in `a =\u{a0}1`"),
            ("\n[[queue]]\n", "5: queue: missing field `name`"),
            ("[[queues]]", "4: unknown kind"),
            ("[topic]", "4: begin each topic with the line [[topic]]"),
            ("[queue.settings]\nlength_max = 1.000", "5: queue: invalid type: floating point"),
            ("[queue.settings]\nlabel.day = 2026-01-31", "5: queue: a date or time needs quotes"),
            ("settings = { label.a = 1, 'label.a' = 2 }", "4: queue: label.a is set twice"),
            ("[[schema]]\nsubject='s'\nversion=1\nformat='json'\nfile='none'", "8: schema: none: "),
        ] {
            let errors = parse(&format!("{QUEUE}{rest}")).1.join("\n");
            assert!(errors.starts_with(&format!("f: line {expected}")), "{errors}");
        }
        assert_eq!(parse("[[topic]]\n[[queue]]\n[[feed]]").1.len(), 3);
    }

    #[test]
    fn a_key_is_found_in_its_own_definition() {
        let (file, _) = parse(&format!("[[topic]]\nname='t'\n{QUEUE}\nsettings.label.a = 1"));
        let lines = ["", "name", "label.a"].map(|key| file.line(Some(1), key).unwrap());
        assert_eq!(lines, [4, 5, 7]);
    }

    #[test]
    fn any_text_survives_an_export_and_a_checkout_on_windows() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("f");
        for text in ["007", "1.10", "+1", "true", "", "a\r\nb\n", "\n'''\"\"\"\\", "\x1b\u{202e}é"]
        {
            let json = json!({ "queue": { "name": text, "settings": { text: text } } });
            let definition = Definition::from_json(&json.to_string()).unwrap();
            let expected = definition.to_json();
            let file = format!("\u{feff}{}", render(&[definition]).unwrap().replace('\n', "\r\n"));
            let bytes: Vec<u8> = file.encode_utf16().flat_map(u16::to_le_bytes).collect();
            std::fs::write(&path, bytes).unwrap();
            assert_eq!(File::read(&path, None).unwrap().1, [expected]);
        }
    }
}
