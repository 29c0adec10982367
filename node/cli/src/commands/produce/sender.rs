//! Passes records to the producer, checks their delivery results and prints a summary.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use kontiki_client::{Delivered, Delivery, NewRecord, Producer};
use serde_json::{Value, json};

use crate::commands::CommandError;
use crate::commands::output::{self, counted, line};

/// Delivery result of one record.
type Outcome = Result<Delivered, kontiki_client::Error>;

/// Maximum number of records whose delivery result has not been checked yet.
const OUTSTANDING_MAX: usize = 100_000;

/// Number and offset range of the records written to one partition.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
struct PartitionSummary {
    records: u64,
    first: Option<u64>,
    last: Option<u64>,
}

/// A producer that tracks pending deliveries and per-partition totals.
#[derive(Debug)]
pub(super) struct Sender {
    producer: Producer,
    topic: Arc<str>,
    /// Name of an input unit in error messages: "line" or "chunk".
    noun: &'static str,
    /// Pending deliveries, each with its line or chunk number.
    outstanding: VecDeque<(u64, Delivery)>,
    partitions: BTreeMap<u32, PartitionSummary>,
    records: u64,
    bytes: u64,
}

impl Sender {
    pub(super) fn new(producer: Producer, topic: String, is_file: bool) -> Self {
        Self {
            producer,
            topic: Arc::from(topic),
            noun: if is_file { "chunk" } else { "line" },
            outstanding: VecDeque::new(),
            partitions: BTreeMap::new(),
            records: 0,
            bytes: 0,
        }
    }

    pub(super) fn topic(&self) -> Arc<str> {
        self.topic.clone()
    }

    /// Sends one line or chunk of the input as a record. Fails if an earlier record is known to
    /// have failed.
    pub(super) async fn send(
        &mut self,
        number: u64,
        record: NewRecord,
    ) -> Result<(), CommandError> {
        self.bytes += record.value.as_ref().map_or(0, |value| value.len() as u64);
        match self.producer.send(record).await {
            Ok(delivery) => self.outstanding.push_back((number, delivery)),
            Err(error) => {
                // An earlier record may have failed too; report that one first.
                self.await_all().await?;
                return Err(self.delivery_error(number, error).await);
            }
        }
        while let Some((number, outcome)) = self.pop_completed() {
            self.record_outcome(number, outcome).await?;
        }
        if self.outstanding.len() >= OUTSTANDING_MAX {
            self.await_oldest().await?;
        }
        Ok(())
    }

    /// Waits for all pending deliveries and prints the summary.
    pub(super) async fn finish(mut self, json: bool) -> Result<(), CommandError> {
        self.await_all().await?;
        if json { output::json(&self.json()) } else { self.text().lines().try_for_each(line) }
    }

    /// Waits for the records already sent, after reading the input has failed. Returns `error` with
    /// a note on how many were written or, if one of them failed, that record's error.
    pub(super) async fn stop(&mut self, error: CommandError) -> CommandError {
        match self.await_all().await {
            Ok(()) => {
                let (topic, records) = (&self.topic, counted(self.records, "record"));
                error.with_note(format!("produced {records} to topic {topic} before the error"))
            }
            Err(earlier) => earlier,
        }
    }

    async fn await_all(&mut self) -> Result<(), CommandError> {
        // Ignore the flush error: the individual deliveries also identify the failed record.
        let _ = self.producer.flush().await;
        while !self.outstanding.is_empty() {
            self.await_oldest().await?;
        }
        Ok(())
    }

    /// Removes and returns the result of the oldest pending delivery, if it has completed.
    fn pop_completed(&mut self) -> Option<(u64, Outcome)> {
        let (number, delivery) = self.outstanding.front()?;
        let pop_completed = (*number, delivery.now()?);
        self.outstanding.pop_front();
        Some(pop_completed)
    }

    async fn await_oldest(&mut self) -> Result<(), CommandError> {
        let Some((number, first)) = self.outstanding.pop_front() else { return Ok(()) };
        let outcome = first.await;
        self.record_outcome(number, outcome).await
    }

    async fn record_outcome(&mut self, number: u64, outcome: Outcome) -> Result<(), CommandError> {
        let delivered = match outcome {
            Ok(delivered) => delivered,
            Err(error) => return Err(self.delivery_error(number, error).await),
        };
        self.records += 1;
        let written = self.partitions.entry(delivered.partition).or_default();
        written.records += 1;
        written.first = written.first.or(delivered.offset);
        written.last = delivered.offset.or(written.last);
        Ok(())
    }

    /// Builds an error that names the failed line or chunk and counts the records stored before and
    /// after it.
    async fn delivery_error(&mut self, number: u64, error: kontiki_client::Error) -> CommandError {
        let _ = self.producer.flush().await;
        let (mut written, mut unknown) = (0_u64, 0_u64);
        while let Some((_, later)) = self.outstanding.pop_front() {
            match later.await {
                Ok(_) => written += 1,
                Err(error) => unknown += u64::from(!error.surely_not_done()),
            }
        }
        let later = match (written, unknown) {
            (0, 0) => "none after it".to_owned(),
            (_, 0) => format!("{written} after it"),
            _ => format!("{written} after it, and possibly {unknown} more"),
        };
        let (noun, topic, before) = (self.noun, &self.topic, self.records);
        let stored =
            if error.surely_not_done() { "was not stored" } else { "may not have been stored" };
        CommandError::from(error).context(format!(
            "{noun} {number} {stored} in topic {topic} (records stored: {before} before it, \
             {later})"
        ))
    }

    fn text(&self) -> String {
        let (topic, records, bytes) = (&self.topic, self.records, self.bytes);
        let records = counted(records, "record");
        let mut text = format!("Produced {records} ({bytes} bytes) to topic {topic}");
        for (partition, written) in &self.partitions {
            text.push_str(&match (written.first, written.last) {
                (Some(first), Some(last)) if first == last => {
                    format!(
                        "\n  partition {partition}: offset {first} (id {topic}/{partition}/{first})"
                    )
                }
                (Some(first), Some(last)) => {
                    format!("\n  partition {partition}: offsets {first} to {last}")
                }
                _ => format!("\n  partition {partition}: {}", counted(written.records, "record")),
            });
        }
        text
    }

    fn json(&self) -> Value {
        let partitions = self.partitions.iter().map(|(partition, written)| {
            json!({
                "partition": partition,
                "records": written.records,
                "first_offset": written.first,
                "last_offset": written.last,
            })
        });
        json!({
            "topic": &*self.topic,
            "records": self.records,
            "bytes": self.bytes,
            "partitions": partitions.collect::<Value>(),
        })
    }
}
