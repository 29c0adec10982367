//! `kontiki produce`: writes lines or JSON objects from standard input, or a file in chunks.

mod encoder;
mod file;
mod input;
pub(super) mod progress;
mod sender;

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use kontiki_client::{Acks, Client, Compression, Header, ProducerOptions, v1};

use super::globals::bytes;
use super::lines::ENCODING;
use super::{CommandError, Globals};
use crate::text::InputEncoding;
use encoder::{EncodeArgs, Encoder};
use sender::Sender;

/// Acknowledgement level.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum AcksArg {
    /// Do not wait for an acknowledgement; failures are not reported
    None,
    /// Wait until at least the leader has the record; offsets are not reported
    Leader,
    /// Wait until a quorum of replicas has the record on disk
    Quorum,
}

/// Compression codec for record batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum CompressionArg {
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

/// Format of standard input.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum InputArg {
    /// One record value per line
    Lines,
    /// One JSON object per line, as written by `kontiki consume --output json`. Fields: key, value,
    /// headers, partition, timestamp_ms; use key_base64 and value_base64 for binary data
    Json,
}

/// Arguments of `kontiki produce`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
Byte-order marks, Windows line endings and trailing blank lines are stripped from line input. If
standard input is a file, all lines are validated first and nothing is written if any is invalid.
If it is a pipe, the lines before the invalid one are written.

Examples:
  echo 'hello, raft' | kontiki produce letters
  printf 'alice:hi\\nbob:ho\\n' | kontiki produce letters --key-separator :
  echo '{\"id\": 17, \"total\": 19.99}' | kontiki produce orders --encode
  kontiki produce letters --file photo.tar
  kontiki consume letters --until-end --output json | kontiki produce copies --input json")]
pub struct ProduceArgs {
    /// Topic name; the topic must exist
    topic: String,
    /// Partition to write to [default: chosen by the hash of the key; without a key, one partition
    /// per batch; 0 with --file]
    #[arg(long, value_name = "NUMBER")]
    partition: Option<u32>,
    /// Split each line into key and value at this separator; by default records have no key
    #[arg(long, value_name = "TEXT", conflicts_with = "file")]
    key_separator: Option<String>,
    /// Header to add to every record (repeatable)
    #[arg(long, value_name = "NAME=VALUE", value_parser = header)]
    header: Vec<(String, String)>,
    /// Input format
    #[arg(long, value_enum, default_value = "lines", conflicts_with = "file")]
    input: InputArg,
    #[arg(long, value_name = "NAME", conflicts_with = "file", help = ENCODING)]
    encoding: Option<InputEncoding>,
    /// Write this file's bytes to one partition, split into records (use - for standard input)
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Size of each chunk (one record) of --file, at most 32MiB
    #[arg(
        long,
        value_name = "BYTES",
        default_value = "256KiB",
        value_parser = chunk_bytes,
        requires = "file"
    )]
    chunk_bytes: u32,
    /// Acknowledgement level
    #[arg(long, value_enum, default_value = "quorum")]
    acks: AcksArg,
    /// Compression codec for record batches
    #[arg(long, value_enum, default_value = "none")]
    compression: CompressionArg,
    #[command(flatten)]
    schemas: EncodeArgs,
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

/// Runs `kontiki produce`. On Ctrl-C, lines that were already sent are flushed before exit.
pub(super) async fn run(args: ProduceArgs, globals: &Globals) -> Result<(), CommandError> {
    let has_keys = args.input == InputArg::Json || args.key_separator.is_some();
    if args.schemas.key_schema.is_some() && !has_keys {
        return Err(CommandError::usage("--key-schema requires --key-separator or --input json"));
    }
    let client = globals.client()?;
    let sender = match &args.file {
        Some(path) => {
            let mut sender = sender(&client, &args, globals).await?;
            file::send(path, &args, &mut sender).await?;
            sender
        }
        None => {
            let encoder =
                Box::pin(Encoder::load(&client.admin(), &args.topic, &args.schemas)).await?;
            let lines = input::validated_stdin(&args, &encoder)?;
            let mut sender = sender(&client, &args, globals).await?;
            input::send(lines, &args, &encoder, &mut sender).await?;
            sender
        }
    };
    sender.finish(globals.is_json()).await
}

async fn sender(
    client: &Client,
    args: &ProduceArgs,
    globals: &Globals,
) -> Result<Sender, CommandError> {
    let mut options = args.options(globals);
    if let Some(limit) = Box::pin(batch_limit(client, &args.topic)).await {
        // Compression can enlarge a batch, and the producer accepts no smaller size.
        options.batch_bytes = (limit / 2).clamp(1_024, options.batch_bytes);
    }
    let producer = client.producer(options).await?;
    Ok(Sender::new(producer, args.topic.clone(), args.file.is_some()))
}

/// Returns the topic's `message_bytes_max`, if it is readily available. Producing needs neither the
/// catalog nor the permission to read settings.
async fn batch_limit(client: &Client, topic: &str) -> Option<usize> {
    const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(2);
    let (admin, request) = (client.admin(), v1::DescribeTopicRequest { topic: topic.to_owned() });
    let described =
        tokio::time::timeout(TIMEOUT, admin.describe_topic(request)).await.ok()?.ok()?;
    described.settings.get("message_bytes_max")?.parse().ok()
}
