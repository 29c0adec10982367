//! Requests to the leader of a shard, and their encoding between nodes: one version byte, then CBOR
//! whose field numbers are only ever appended.

use bytes::Bytes;
use kontiki_base::Error;
use kontiki_records::{Header, RecordRef};
use kontiki_shards::peer_requests;
use kontiki_shards::wire::{Request, Response, VERSION, decode, encode};
use kontiki_state::codec;
use minicbor::bytes::{ByteSlice, ByteVec};
use minicbor::{Decode, Encode};

use crate::request::Record;

/// A key as the index stores it, and the number of its partition. Lists are in this order.
pub(crate) type Entry = (ByteVec, u32);

/// A record's offset, timestamp, key, value and headers.
type RecordFields<'a> =
    (u64, i64, &'a ByteSlice, &'a ByteSlice, Vec<(&'a ByteSlice, Option<&'a ByteSlice>)>);

#[derive(Debug, Encode, Decode)]
pub(crate) enum Query {
    /// Reads records. The response has a payload for each of the first keys, at least one. It is
    /// empty if the key has no record.
    #[n(0)]
    Records {
        /// Partition ids and keys, as the index stores them.
        #[n(0)]
        keys: Vec<(u64, ByteVec)>,
        /// No further record is added once the payloads have this size.
        #[n(1)]
        bytes_max: usize,
    },
    /// Lists keys. The response has their [`Entry`]s in order.
    #[n(1)]
    Keys(#[n(0)] KeyScan),
    /// Looks for keys in several partitions. The response is a [`SearchResult`].
    #[n(2)]
    Search(#[n(0)] KeySearch),
}

#[derive(Debug, Encode, Decode)]
pub(crate) struct KeySearch {
    /// The number and id of each partition.
    #[n(0)]
    pub(crate) partitions: Vec<(u32, u64)>,
    /// The keys, as the index stores them.
    #[n(1)]
    pub(crate) keys: Vec<ByteVec>,
    /// Whether to wait until each index has reached the last stable offset.
    #[n(2)]
    pub(crate) waits: bool,
}

#[derive(Debug, Encode, Decode)]
pub(crate) struct SearchResult {
    #[n(0)]
    pub(crate) matches: Vec<Match>,
    /// Every record that was appended before this time is indexed. Only a search that does not wait
    /// determines it; others report `i64::MIN`.
    #[n(1)]
    pub(crate) indexed_ms: i64,
}

/// The newest record of a key in one partition.
#[derive(Debug, Encode, Decode)]
pub(crate) struct Match {
    /// The key's position in the search.
    #[n(0)]
    pub(crate) position: usize,
    /// The partition's number.
    #[n(1)]
    pub(crate) partition: u32,
    /// The record's append time.
    #[n(2)]
    pub(crate) time_ms: i64,
    /// False for a tombstone.
    #[n(3)]
    pub(crate) has_value: bool,
}

#[derive(Debug, Clone, Encode, Decode)]
pub(crate) struct KeyScan {
    /// The number and id of each partition, in ascending order.
    #[n(0)]
    pub(crate) partitions: Vec<(u32, u64)>,
    #[cbor(n(1), with = "minicbor::bytes")]
    pub(crate) prefix: Vec<u8>,
    /// The inclusive lower bound.
    #[n(2)]
    pub(crate) start: Entry,
    /// The exclusive upper bound; empty for none.
    #[cbor(n(3), with = "minicbor::bytes")]
    pub(crate) end: Vec<u8>,
    /// Maximum number of entries, at least 1.
    #[n(4)]
    pub(crate) limit: usize,
}

peer_requests! {
    into Request, from Response::Lookup(bytes) => decode::<Vec<Entry>>(&bytes)?;

    pub(crate) GetRecords(keys: Vec<(u64, ByteVec)>, bytes_max: usize) -> () =
        Request::Lookup(encode(&Query::Records { keys, bytes_max })), _ => ();
    pub(crate) ListKeys(scan: KeyScan) -> Vec<Entry> =
        Request::Lookup(encode(&Query::Keys(scan))), entries => entries;
}

peer_requests! {
    into Request, from Response::Lookup(bytes) => decode::<SearchResult>(&bytes)?;

    pub(crate) SearchKeys(search: KeySearch) -> SearchResult =
        Request::Lookup(encode(&Query::Search(search))), result => result;
}

pub(crate) fn response(entries: &[Entry]) -> Response {
    Response::Lookup(encode(&entries))
}

/// Returns the payload of a record that has a key and a value.
pub(crate) fn encode_record(record: &RecordRef<'_>) -> Bytes {
    let headers = record.headers.iter().map(|(name, value)| (name.into(), value.map(Into::into)));
    let fields: RecordFields<'_> = (
        record.offset.cast_unsigned(),
        record.timestamp,
        record.key.unwrap_or_default().into(),
        record.value.unwrap_or_default().into(),
        headers.collect(),
    );
    codec::encode(VERSION, &fields)
}

/// Returns the record in a payload, whose bytes it shares; `None` if the payload is empty.
pub(crate) fn decode_record(payload: &Bytes) -> Result<Option<Record>, Error> {
    if payload.is_empty() {
        return Ok(None);
    }
    let (offset, timestamp_ms, key, value, headers): RecordFields<'_> =
        codec::decode(VERSION, payload)?;
    let share = |part: &ByteSlice| payload.slice_ref(part);
    let headers = headers
        .into_iter()
        .map(|(name, value)| Header { name: share(name), value: value.map(share) });
    let (key, value, headers) = (share(key), share(value), headers.collect());
    Ok(Some(Record { offset, timestamp_ms, key, value, headers }))
}
