//! Offset lookups: resolves a position (earliest, latest or a timestamp) to an offset.

use kontiki_proto::v1;
use v1::list_offsets_request::{Query, query::At};

use super::{PartitionKey, Position};
use crate::backoff::Retries;
use crate::{Client, Error};

/// Resolves a start position (earliest, latest, a timestamp or an offset) to an offset, asking the
/// partition's leader if needed.
pub(crate) async fn find(
    client: &Client,
    topic: &str,
    partition: u32,
    position: Position,
) -> Result<u64, Error> {
    let at = match position {
        Position::Offset(offset) => return Ok(offset),
        Position::Earliest => At::Earliest(true),
        Position::Latest => At::Latest(true),
        Position::Timestamp(ms) => At::TimestampMs(ms),
    };
    // A timestamp later than all records resolves to the end offset. Read that offset before the
    // search, so that records appended in between are not skipped.
    let end = match at {
        At::TimestampMs(_) => query_offset(client, topic, partition, At::Latest(true)).await?,
        At::Earliest(_) | At::Latest(_) => None,
    };
    Ok(query_offset(client, topic, partition, at).await?.or(end).unwrap_or(0))
}

/// Looks up the start or end offsets of up to 1,024 partitions in one request, without retrying
/// failed partitions.
pub(crate) async fn find_all(
    client: &Client,
    partitions: Vec<PartitionKey>,
    at: At,
) -> Vec<(PartitionKey, Result<u64, Error>)> {
    let query = |(topic, partition): &PartitionKey| Query {
        topic: topic.to_string(),
        partition: *partition,
        at: Some(at),
        ..Default::default()
    };
    let queries = partitions.iter().map(query).collect();
    let request = v1::ListOffsetsRequest {
        queries,
        routing: v1::Routing::Forward.into(),
        ..Default::default()
    };
    match client.list_offsets(request).await {
        Ok(response) => {
            let found = response.results.into_iter().map(|result| match result.error {
                Some(error) => Err(error.into()),
                None => Ok(result.offset),
            });
            partitions.into_iter().zip(found).collect()
        }
        Err(error) => partitions.into_iter().map(|key| (key, Err(error.clone()))).collect(),
    }
}

/// Looks up one offset, retrying while the partition has no leader. Returns `None` if no record
/// matches.
async fn query_offset(
    client: &Client,
    topic: &str,
    partition: u32,
    at: At,
) -> Result<Option<u64>, Error> {
    let mut retries = Retries::new(client.options());
    loop {
        let query =
            Query { topic: topic.to_owned(), partition, at: Some(at), ..Default::default() };
        let routing = v1::Routing::Forward.into();
        let request =
            v1::ListOffsetsRequest { queries: vec![query], routing, ..Default::default() };
        let response = client.list_offsets(request).await?;
        let result = response.results.into_iter().next().ok_or_else(|| {
            let message = format!("offset response has no result for {topic}/{partition}");
            Error::new(v1::ErrorKind::Internal, message)
        })?;
        let Some(error) = result.error else {
            return Ok(result.found.then_some(result.offset));
        };
        let error = Error::from(error);
        if !error.is_retriable() || !retries.wait(&error).await {
            return Err(error);
        }
    }
}
