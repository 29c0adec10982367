//! Formats consumed records and writes them to standard output or a file.

use std::fs::File;
use std::io::{self, BufWriter, IsTerminal as _, Write};

use kontiki_client::ConsumedRecord;
use kontiki_text::{escape, escape_multiline};
use serde_json::{Map, Value};

use super::ConsumeArgs;
use crate::commands::CommandError;
use crate::commands::conversion::ConversionArgs;
use crate::commands::output::{json_line, put_bytes};

const BUFFER_BYTES: usize = 1 << 20;

/// Output format of records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::commands) enum RecordFormat {
    /// Raw values without separators.
    Bytes,
    /// One value per line, preceded by the key and this separator if one is set.
    Lines(Option<String>),
    /// Like `Lines`, with control characters escaped except for line feeds and tabs in values.
    Terminal(Option<String>),
    /// One JSON object per line.
    Json,
}

impl RecordFormat {
    /// Returns the line format for standard output: escaped only if it is a terminal.
    pub(in crate::commands) fn for_stdout(separator: Option<String>) -> Self {
        if io::stdout().is_terminal() { Self::Terminal(separator) } else { Self::Lines(separator) }
    }
}

/// A buffered writer of records to standard output or a file.
pub(super) struct Sink {
    form: RecordFormat,
    out: BufWriter<Box<dyn Write + Send>>,
    file: Option<(File, String)>,
    conversion: ConversionArgs,
}

impl Sink {
    pub(super) fn new(args: &ConsumeArgs, json: bool) -> Result<Self, CommandError> {
        let file = match &args.output_file {
            None => None,
            Some(path) => {
                let name = path.display().to_string();
                let create_error =
                    |error| CommandError::usage(format!("failed to create {name}: {error}"));
                Some((File::create(path).map_err(create_error)?, name))
            }
        };
        let out: Box<dyn Write + Send> = match &file {
            Some((file, _)) => Box::new(file.try_clone()?),
            None => Box::new(io::stdout()),
        };
        let form = match (json, &file) {
            (true, _) => RecordFormat::Json,
            (false, Some(_)) => RecordFormat::Bytes,
            (false, None) => RecordFormat::for_stdout(args.key_separator.clone()),
        };
        let out = BufWriter::with_capacity(BUFFER_BYTES, out);
        Ok(Self { form, out, file, conversion: args.conversion.clone() })
    }

    pub(super) fn write(
        &mut self,
        topic: &str,
        partition: u32,
        record: &ConsumedRecord,
    ) -> Result<(), CommandError> {
        self.conversion.report(topic, partition, record);
        let written = write(&mut self.out, &self.form, topic, partition, record);
        written.map_err(|error| self.with_file_name(error))
    }

    /// Flushes standard output. A file is flushed only by `finish`.
    pub(super) fn flush(&mut self) -> Result<(), CommandError> {
        if self.file.is_some() {
            return Ok(());
        }
        Ok(self.out.flush()?)
    }

    /// Flushes the buffer, and syncs the output to disk if it is a regular file.
    pub(super) fn finish(mut self) -> Result<(), CommandError> {
        let flushed = self.out.flush();
        flushed.map_err(|error| self.with_file_name(error))?;
        if let Some((file, _)) = &self.file
            && file.metadata()?.is_file()
        {
            file.sync_all().map_err(|error| self.with_file_name(error))?;
        }
        Ok(())
    }

    fn with_file_name(&self, error: io::Error) -> CommandError {
        let error = CommandError::from(error);
        match &self.file {
            Some((_, name)) => error.context(name),
            None => error,
        }
    }
}

/// Writes one record in the given format.
pub(in crate::commands) fn write(
    out: &mut impl Write,
    form: &RecordFormat,
    topic: &str,
    partition: u32,
    record: &ConsumedRecord,
) -> io::Result<()> {
    let value = record.value.as_deref().unwrap_or_default();
    match form {
        RecordFormat::Bytes => out.write_all(value),
        RecordFormat::Lines(separator) => {
            if let Some(separator) = separator {
                out.write_all(record.key.as_deref().unwrap_or_default())?;
                out.write_all(separator.as_bytes())?;
            }
            out.write_all(value)?;
            out.write_all(b"\n")
        }
        RecordFormat::Terminal(separator) => {
            if let Some(separator) = separator {
                write!(out, "{}{separator}", escape(record.key.as_deref().unwrap_or_default()))?;
            }
            writeln!(out, "{}", escape_multiline(value))
        }
        RecordFormat::Json => json_line(out, &json(topic, partition, record)),
    }
}

fn json(topic: &str, partition: u32, record: &ConsumedRecord) -> Value {
    let mut object = Map::new();
    object.insert("topic".to_owned(), Value::from(topic));
    object.insert("partition".to_owned(), Value::from(partition));
    object.insert("offset".to_owned(), Value::from(record.offset));
    object.insert("timestamp_ms".to_owned(), Value::from(record.timestamp_ms));
    put_bytes(&mut object, "key", record.key.as_deref());
    put_bytes(&mut object, "value", record.value.as_deref());
    let headers = record.headers.iter().map(|header| {
        let mut object = Map::new();
        object.insert("name".to_owned(), Value::from(&*header.name_lossy()));
        put_bytes(&mut object, "value", header.value.as_deref());
        Value::Object(object)
    });
    object.insert("headers".to_owned(), headers.collect());
    Value::Object(object)
}

#[cfg(test)]
mod tests {
    use kontiki_client::Header;

    use super::*;

    fn written(form: &RecordFormat, record: &ConsumedRecord) -> String {
        let mut out = Vec::new();
        write(&mut out, form, "t", 2, record).expect("writing to a Vec cannot fail");
        String::from_utf8(out).expect("the output is UTF-8")
    }

    #[test]
    fn each_format_frames_records_differently() {
        let mut record = ConsumedRecord {
            offset: 5,
            timestamp_ms: 6,
            key: Some("k".into()),
            value: Some("v".into()),
            headers: vec![Header::new("h", "x")],
        };
        assert_eq!(written(&RecordFormat::Bytes, &record), "v");
        assert_eq!(written(&RecordFormat::Lines(None), &record), "v\n");
        assert_eq!(written(&RecordFormat::Lines(Some("=".to_owned())), &record), "k=v\n");
        record.key = None;
        record.value = Some(vec![0xff].into());
        let object: Value =
            serde_json::from_str(&written(&RecordFormat::Json, &record)).expect("JSON");
        assert_eq!(object["value_base64"], "/w==");
        assert_eq!((&object["key"], &object["offset"]), (&Value::Null, &Value::from(5)));
        assert_eq!(object["headers"][0]["value"], "x");
    }

    #[test]
    fn records_are_escaped_only_for_a_terminal() {
        let record = ConsumedRecord {
            offset: 0,
            timestamp_ms: 0,
            key: Some("k\n".into()),
            value: Some("\x1b[2J\nv".into()),
            headers: Vec::new(),
        };
        let tab = || Some("\t".to_owned());
        assert_eq!(written(&RecordFormat::Lines(tab()), &record), "k\n\t\x1b[2J\nv\n");
        assert_eq!(written(&RecordFormat::Terminal(tab()), &record), "k\\n\t\\x1b[2J\nv\n");
    }
}
