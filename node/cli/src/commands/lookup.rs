//! `kontiki topic get` and `kontiki topic list-keys`: read a compacted topic by key.

use std::io::{self, BufWriter, Write as _};

use clap::Args;
use kontiki_client::{Client, ConsumedRecord, Header, Lookups, v1};
use kontiki_text::escape;

use super::CommandError;
use super::consume::sink::{self, RecordFormat};
use super::conversion::ConversionArgs;

/// The API's limit on the number of records in a page.
const PAGE_MAX: u32 = 1_000;

/// Arguments of `topic get`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
With --output json, prints the whole record as one line of JSON. The exit status is 3 if the key
has no record or is deleted.")]
pub struct GetArgs {
    /// Topic name
    topic: String,
    /// Key to look up
    key: String,
    /// Partition to look in [default: all, and the newest record wins]
    #[arg(long, value_name = "NUMBER")]
    partition: Option<u32>,
    #[command(flatten)]
    after: AfterArgs,
    #[command(flatten)]
    conversion: ConversionArgs,
}

/// Arguments of `topic list-keys`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
Prints one key per line, in byte order. With --output json, each line is a whole record as JSON.")]
pub struct ListKeysArgs {
    /// Topic name
    topic: String,
    /// List only keys that start with this prefix
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
    /// List only keys from this one on
    #[arg(long, value_name = "KEY")]
    start: Option<String>,
    /// List only keys before this one
    #[arg(long, value_name = "KEY")]
    end: Option<String>,
    /// Stop after this many keys
    #[arg(long = "count", value_name = "NUMBER")]
    max: Option<u64>,
    /// Print a tab and the value after each key
    #[arg(long)]
    values: bool,
    #[command(flatten)]
    after: AfterArgs,
    #[command(flatten)]
    conversion: ConversionArgs,
}

#[derive(Debug, Args)]
struct AfterArgs {
    /// First wait up to 5 s until the projector has processed the event at this position
    #[arg(long, value_name = "POSITION", requires = "projector")]
    after: Option<u64>,
    /// Consumer group of the projector to wait for
    #[arg(long, value_name = "GROUP", requires = "after")]
    projector: Option<String>,
    /// Event store that the projector reads [default: _events]
    #[arg(long, value_name = "NAME", requires = "after")]
    store: Option<String>,
}

impl AfterArgs {
    fn reader(self, client: &Client, topic: &str) -> Lookups {
        let reader = client.lookups(topic);
        let Some((group, position)) = self.projector.zip(self.after) else { return reader };
        reader.after(&group, &self.store.unwrap_or_default(), position, 0)
    }
}

pub(super) async fn get(client: &Client, args: GetArgs, json: bool) -> Result<(), CommandError> {
    let GetArgs { topic, key, partition, after, conversion } = args;
    let mut reader = after.reader(&conversion.apply(client), &topic);
    if let Some(partition) = partition {
        reader = reader.partition(partition);
    }
    let found = reader.get_many(&[key.clone().into()]).await?.pop().unwrap_or_default();
    if found.record.is_none() {
        let place = partition.map(|number| format!("partition {number} of ")).unwrap_or_default();
        return Err(CommandError::not_found(format!(
            "key {key:?} has no record in {place}topic {topic:?}: it was never written there, or \
             is deleted"
        )));
    }
    let format = if json { RecordFormat::Json } else { RecordFormat::for_stdout(None) };
    print(&topic, Some(&format), &conversion, vec![found])
}

pub(super) async fn list_keys(
    client: &Client,
    args: ListKeysArgs,
    json: bool,
) -> Result<(), CommandError> {
    let ListKeysArgs { topic, prefix, start, end, max, values, after, conversion } = args;
    let reader = after.reader(&conversion.apply(client), &topic);
    let with_values = || values.then(|| RecordFormat::for_stdout(Some("\t".to_owned())));
    let format = json.then_some(RecordFormat::Json).or_else(with_values);
    let mut request = v1::ListRecordsRequest {
        prefix: prefix.unwrap_or_default().into(),
        start: start.unwrap_or_default().into(),
        end: end.unwrap_or_default().into(),
        ..Default::default()
    };
    let mut left = max.unwrap_or(u64::MAX);
    while left > 0 {
        request.limit = u32::try_from(left).unwrap_or(PAGE_MAX).min(PAGE_MAX);
        let page = reader.list(request.clone()).await?;
        left = left.saturating_sub(page.records.len() as u64);
        print(&topic, format.as_ref(), &conversion, page.records)?;
        if page.next_page_token.is_empty() {
            break;
        }
        request.page_token = page.next_page_token;
    }
    Ok(())
}

/// Prints records in a format, or only their keys.
fn print(
    topic: &str,
    format: Option<&RecordFormat>,
    conversion: &ConversionArgs,
    records: Vec<v1::KeyedRecord>,
) -> Result<(), CommandError> {
    let mut out = BufWriter::new(io::stdout().lock());
    for found in records {
        let Some(v1::Record { key, value, headers, timestamp_ms, offset }) = found.record else {
            continue;
        };
        let Some(format) = format else {
            writeln!(out, "{}", escape(key.as_deref().unwrap_or_default()))?;
            continue;
        };
        let header = |v1::Header { name, value }| Header { name: name.into(), value };
        let headers = headers.into_iter().map(header).collect();
        let record = ConsumedRecord { offset, timestamp_ms, key, value, headers };
        conversion.report(topic, found.partition, &record);
        sink::write(&mut out, format, topic, found.partition, &record)?;
    }
    Ok(out.flush()?)
}
