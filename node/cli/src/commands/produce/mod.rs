//! Writes records: lines or JSON objects of the standard input, or a file in chunks.

mod file;
mod input;
mod progress;
mod sender;

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use kontiki_client::{Acks, Compression, Header, ProducerOptions};

use super::globals::bytes;
use super::lines::ENCODING;
use super::{CommandError, Globals};
use crate::text::Written;
use sender::Sender;

/// When a record counts as written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum AcksArg {
    /// At once; failures are not noticed.
    None,
    /// When at least the leader has it; offsets are not reported.
    Leader,
    /// When a quorum has it on disk.
    Quorum,
}

/// How record batches are compressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum CompressionArg {
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

/// What the standard input is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum InputArg {
    /// Each line is a record's value.
    Lines,
    /// Each line is a JSON object, as `kontiki consume --output json` writes it: key, value,
    /// headers, partition, timestamp_ms; key_base64 and value_base64 for what is not text.
    Json,
}

/// Records to be written.
#[derive(Debug, Args)]
#[command(after_long_help = "\
Lines are the same records however a file was saved: byte-order marks, line ends of Windows and
blank lines at the end are no part of them. A file is looked through first, and written only where
every line can be a record; of a pipe, the lines before a wrong one are written.

Examples:
  echo 'hello, raft' | kontiki produce letters
  printf 'alice:hi\\nbob:ho\\n' | kontiki produce letters --key-separator :
  kontiki produce letters --file photo.tar
  kontiki consume letters --until-end --output json | kontiki produce copies --input json")]
pub struct ProduceArgs {
    /// The topic; it has to exist
    topic: String,
    /// The partition; by default the key decides, and records without a key go to all in turn.
    /// With --file: 0
    #[arg(long, value_name = "NUMBER")]
    partition: Option<u32>,
    /// What ends the key in each line; by default lines have no key
    #[arg(long, value_name = "TEXT", conflicts_with = "file")]
    key_separator: Option<String>,
    /// A header for every record; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = header)]
    header: Vec<(String, String)>,
    /// What the standard input is
    #[arg(long, value_enum, default_value = "lines", conflicts_with = "file")]
    input: InputArg,
    #[arg(long, value_name = "NAME", conflicts_with = "file", help = ENCODING)]
    encoding: Option<Written>,
    /// Write this file, byte for byte, in chunks, to one partition; - is the standard input
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Bytes of each record that a file is cut into, at most 32MiB
    #[arg(
        long,
        value_name = "BYTES",
        default_value = "256KiB",
        value_parser = chunk_bytes,
        requires = "file"
    )]
    chunk_bytes: u32,
    /// When a record counts as written
    #[arg(long, value_enum, default_value = "quorum")]
    acks: AcksArg,
    /// How record batches are compressed
    #[arg(long, value_enum, default_value = "none")]
    compression: CompressionArg,
}

fn chunk_bytes(text: &str) -> Result<u32, String> {
    let number = bytes::<u32>(text)?;
    if (1..=32 << 20).contains(&number) {
        Ok(number)
    } else {
        Err("expected 1 to 33554432 bytes (32MiB)".to_owned())
    }
}

fn header(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

impl ProduceArgs {
    fn options(&self, globals: &Globals) -> ProducerOptions {
        let acks = match self.acks {
            AcksArg::None => Acks::None,
            AcksArg::Leader => Acks::Leader,
            AcksArg::Quorum => Acks::Quorum,
        };
        let compression = match self.compression {
            CompressionArg::None => Compression::None,
            CompressionArg::Gzip => Compression::Gzip,
            CompressionArg::Snappy => Compression::Snappy,
            CompressionArg::Lz4 => Compression::Lz4,
            CompressionArg::Zstd => Compression::Zstd,
        };
        ProducerOptions {
            acks,
            compression,
            idempotent: acks == Acks::Quorum,
            delivery_timeout_ms: globals.timeout_ms,
            ..ProducerOptions::default()
        }
    }

    fn headers(&self) -> Vec<Header> {
        let headers = self.header.iter().cloned();
        headers
            .map(|(name, value)| Header { name: name.into(), value: Some(value.into()) })
            .collect()
    }
}

/// Does it. Ctrl-C ends it after what was read is written.
pub(super) async fn run(args: ProduceArgs, globals: &Globals) -> Result<(), CommandError> {
    let sender = match &args.file {
        Some(path) => {
            let mut sender = sender(&args, globals).await?;
            file::send(path, &args, &mut sender).await?;
            sender
        }
        None => {
            let lines = input::checked(&args)?;
            let mut sender = sender(&args, globals).await?;
            input::send(lines, &args, &mut sender).await?;
            sender
        }
    };
    sender.finish(globals.is_json()).await
}

async fn sender(args: &ProduceArgs, globals: &Globals) -> Result<Sender, CommandError> {
    let producer = globals.client()?.producer(args.options(globals)).await?;
    Ok(Sender::new(producer, args.topic.clone(), args.file.is_some()))
}
