//! `kontiki.v1.Lookups`.

use kontiki_broker::Error;
use kontiki_broker::lookups::{After, Get, KeyedRecord, List, Record};
use kontiki_proto::v1;
use kontiki_proto::v1::lookups_server::Lookups;
use kontiki_records::Header;

use crate::call::{Call, calls};
use crate::{Service, fields};

/// Bytes reserved in a response for the page token.
const TOKEN_BYTES: usize = 2 << 10;

calls! {
    impl Lookups {
        manual self::get(GetRecordsRequest) -> GetRecordsResponse;
        manual self::list(ListRecordsRequest) -> ListRecordsResponse;
    }
}

async fn get(
    service: &Service,
    request: v1::GetRecordsRequest,
    call: Call,
) -> Result<v1::GetRecordsResponse, Error> {
    let conversion =
        service.conversion(request.conversion.as_ref(), &call.metadata).await?.of(&request.topic);
    let found = call.deadline.within("Get", service.handle_get(request)).await?;
    conversion.truncated(found).await
}

async fn list(
    service: &Service,
    mut request: v1::ListRecordsRequest,
    call: Call,
) -> Result<v1::ListRecordsResponse, Error> {
    let mut conversion =
        service.conversion(request.conversion.as_ref(), &call.metadata).await?.of(&request.topic);
    loop {
        let mut page =
            call.deadline.within("List", service.handle_list_records(request.clone())).await?;
        if conversion.page(&mut page).await?.is_none() {
            return Ok(page);
        }
        // The converted records exceed the size limit. Each attempt lists fewer, down to one.
        request.limit = u32::try_from(page.records.len()).unwrap_or(1);
    }
}

impl Service {
    async fn handle_get(
        &self,
        request: v1::GetRecordsRequest,
    ) -> Result<v1::GetRecordsResponse, Error> {
        let v1::GetRecordsRequest { topic, keys, partition, after, .. } = request;
        fields::non_empty("topic", &topic)?;
        let (after, bytes_max) = (parse_after(after)?, self.options.answer_bytes_max);
        let found =
            self.session.get_records(Get { topic, keys, partition, after, bytes_max }).await?;
        Ok(v1::GetRecordsResponse { records: found.into_iter().map(to_wire).collect() })
    }

    async fn handle_list_records(
        &self,
        request: v1::ListRecordsRequest,
    ) -> Result<v1::ListRecordsResponse, Error> {
        let v1::ListRecordsRequest { topic, prefix, start, end, limit, page_token, after, .. } =
            request;
        fields::non_empty("topic", &topic)?;
        let after = parse_after(after)?;
        let bytes_max = self.options.answer_bytes_max.saturating_sub(TOKEN_BYTES);
        let list = List { topic, prefix, start, end, limit, page_token, after, bytes_max };
        let page = self.session.list_records(list).await?;
        Ok(v1::ListRecordsResponse {
            records: page.records.into_iter().map(to_wire).collect(),
            next_page_token: page.next_page_token,
        })
    }
}

fn parse_after(after: Option<v1::AfterPosition>) -> Result<Option<After>, Error> {
    let Some(v1::AfterPosition { group, store, position, timeout_ms, .. }) = after else {
        return Ok(None);
    };
    fields::non_empty("after.group", &group)?;
    Ok(Some(After { group, store, position, timeout_ms }))
}

fn to_wire(KeyedRecord { partition, record }: KeyedRecord) -> v1::KeyedRecord {
    let header =
        |header: Header| v1::Header { name: header.name_lossy().into_owned(), value: header.value };
    v1::KeyedRecord {
        partition,
        record: record.map(|Record { offset, timestamp_ms, key, value, headers }| v1::Record {
            key: Some(key),
            value: Some(value),
            headers: headers.into_iter().map(header).collect(),
            timestamp_ms,
            offset,
        }),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use bytes::Bytes;
    use kontiki_broker::Routing;
    use kontiki_broker::produce::{self, Acks, Data, PartitionRecords, RecordSet};
    use kontiki_broker::testing::{self, Disk, TestNode};
    use kontiki_records::Compression;
    use prost::Message as _;
    use tonic::Request;
    use v1::topics_server::Topics;

    use super::*;
    use crate::Options;

    const RESPONSE_BYTES: usize = 64 << 10;
    const KEYS: [&str; 3] = ["a", "b", "c"];

    /// Starts a node whose topic `t` has three keys, of which two fit into a response.
    async fn start() -> Service {
        let node = TestNode::start(testing::start(&Disk::new(), 1_700_000_000_000)).await;
        let options = Arc::new(Options { answer_bytes_max: RESPONSE_BYTES, ..Options::default() });
        let service = Service {
            session: node.session(),
            options,
            fetch_count: Arc::default(),
            definitions: None,
        };
        let settings = [("cleanup_policy", "compact"), ("lookups", "true")];
        let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let topic =
            v1::CreateTopicRequest { topic: "t".to_owned(), settings, ..Default::default() };
        service.create_topic(Request::new(topic)).await.unwrap();
        let record = |key: &'static str| produce::Record {
            key: Some(key.into()),
            value: Some(vec![7; 25_000].into()),
            headers: vec![Header::new("h", key)],
            timestamp_ms: 5,
        };
        let records = KEYS.map(record).to_vec();
        let set = RecordSet { records, compression: Compression::Lz4, producer: None };
        let data = Data::Records(set);
        let request = produce::Request {
            acks: Acks::Quorum,
            timeout: Duration::from_secs(30),
            routing: Routing::Forward,
            partitions: vec![PartitionRecords { topic: "t".to_owned(), partition: 0, data }],
        };
        service.session.produce(request).unwrap().await.remove(0).unwrap();
        service
    }

    fn offsets(records: &[v1::KeyedRecord]) -> Vec<Option<u64>> {
        records.iter().map(|found| found.record.as_ref().map(|record| record.offset)).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn responses_have_whole_records_and_stay_within_the_size_limit() {
        let service = start().await;
        let mut get = v1::GetRecordsRequest::default();
        (get.topic, get.keys) = ("t".to_owned(), ["c", "x", "a", "b"].map(Bytes::from).to_vec());
        let response = Lookups::get(&service, Request::new(get)).await.unwrap().into_inner();
        assert!(response.encoded_len() <= RESPONSE_BYTES);
        assert_eq!(offsets(&response.records), [Some(2), None, Some(0)]);
        let expected = v1::Record {
            key: Some("c".into()),
            value: Some(vec![7; 25_000].into()),
            headers: vec![v1::Header { name: "h".to_owned(), value: Some("c".into()) }],
            timestamp_ms: 5,
            offset: 2,
        };
        assert_eq!(response.records[0].record, Some(expected));

        let mut list = v1::ListRecordsRequest { topic: "t".to_owned(), ..Default::default() };
        let first = Lookups::list(&service, Request::new(list.clone())).await.unwrap().into_inner();
        assert_eq!(offsets(&first.records), [Some(0), Some(1)]);
        list.page_token = first.next_page_token;
        let last = Lookups::list(&service, Request::new(list)).await.unwrap().into_inner();
        assert_eq!((offsets(&last.records), last.next_page_token.len()), (vec![Some(2)], 0));
    }
}
