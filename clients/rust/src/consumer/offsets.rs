//! Which offset a position is.

use std::time::Duration;

use kontiki_proto::v1;
use tokio::time::Instant;
use v1::list_offsets_request::{Query, query::At};

use super::{Key, Position};
use crate::backoff::Backoff;
use crate::{Client, Error};

/// The offset of a position in a partition, as its leader knows it.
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
    // For a time that no record has reached. An end that is read after the search would skip the
    // records that arrived in between.
    let end = match at {
        At::TimestampMs(_) => ask(client, topic, partition, At::Latest(true)).await?,
        At::Earliest(_) | At::Latest(_) => None,
    };
    Ok(ask(client, topic, partition, at).await?.or(end).unwrap_or(0))
}

/// Where partitions begin or end, asked about together and once; at most 1,024.
pub(crate) async fn find_all(
    client: &Client,
    partitions: Vec<Key>,
    at: At,
) -> Vec<(Key, Result<u64, Error>)> {
    let query = |(topic, partition): &Key| Query {
        topic: topic.to_string(),
        partition: *partition,
        at: Some(at),
    };
    let queries = partitions.iter().map(query).collect();
    let request = v1::ListOffsetsRequest { queries, routing: v1::Routing::Forward.into() };
    match client.admin().list_offsets(request).await {
        Ok(answer) => {
            let found = answer.results.into_iter().map(|result| match result.error {
                Some(error) => Err(error.into()),
                None => Ok(result.offset),
            });
            partitions.into_iter().zip(found).collect()
        }
        Err(error) => partitions.into_iter().map(|key| (key, Err(error.clone()))).collect(),
    }
}

/// One query, again while its partition has no leader. `None`: there is no such record.
async fn ask(client: &Client, topic: &str, partition: u32, at: At) -> Result<Option<u64>, Error> {
    let options = client.options();
    let end = Instant::now() + Duration::from_millis(options.retry_timeout_ms);
    let mut backoff = Backoff::new(options);
    loop {
        let query = Query { topic: topic.to_owned(), partition, at: Some(at) };
        let routing = v1::Routing::Forward.into();
        let request = v1::ListOffsetsRequest { queries: vec![query], routing };
        let answer = client.admin().list_offsets(request).await?;
        let result = answer.results.into_iter().next().ok_or_else(|| {
            let message = format!("no answer about the offsets of {topic}/{partition}");
            Error::new(v1::ErrorKind::Internal, message)
        })?;
        let Some(error) = result.error else {
            return Ok(result.found.then_some(result.offset));
        };
        let error = Error::from(error);
        let pause = backoff.next(error.retry_after_ms);
        if !error.is_retriable() || Instant::now() + pause >= end {
            return Err(error);
        }
        tokio::time::sleep(pause).await;
    }
}
