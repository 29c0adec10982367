//! `ListOffsets`: looks up the earliest offset, the latest offset, or an offset by timestamp or by
//! a number of records.

use kontiki_broker::Error;
use kontiki_broker::fetch::Isolation;
use kontiki_broker::offsets::{FoundOffset, OffsetSpec, Query};
use kontiki_proto::v1;
use kontiki_proto::v1::list_offsets_request::{self, query};
use kontiki_proto::v1::list_offsets_response;

use crate::call::Call;
use crate::{Service, fields};

pub(super) async fn list_offsets(
    service: &Service,
    request: v1::ListOffsetsRequest,
    call: Call,
) -> Result<v1::ListOffsetsResponse, Error> {
    let isolation = super::isolation::parse(request.isolation, &call.metadata)?;
    let routing = fields::routing(request.routing)?;
    let queries = parse_queries(request.queries, isolation)?;
    let names: Vec<_> = queries.iter().map(|q| (q.topic.clone(), q.partition, q.at)).collect();
    let found = service.session.list_offsets(queries, routing);
    let found = call.deadline.within("ListOffsets", found).await?;
    let results = names.into_iter().zip(found).map(|((topic, partition, at), mut found)| {
        if isolation != Isolation::Uncommitted {
            found = found.map(|found| found.read_committed(at));
        }
        result_to_wire(topic, partition, found.map_err(|error| service.wire_error(error)))
    });
    Ok(v1::ListOffsetsResponse { results: results.collect() })
}

fn parse_queries(
    queries: Vec<list_offsets_request::Query>,
    isolation: Isolation,
) -> Result<Vec<Query>, Error> {
    fields::check_count("queries", queries.len())?;
    let query = |(index, query): (usize, list_offsets_request::Query)| {
        let list_offsets_request::Query { topic, partition, at, last_records, before_offset } =
            query;
        fields::non_empty(format_args!("queries[{index}].topic"), &topic)?;
        let at = match at {
            _ if last_records > 0 => {
                OffsetSpec::Before { offset: before_offset, records: last_records, isolation }
            }
            Some(query::At::Earliest(_)) => OffsetSpec::Earliest,
            Some(query::At::Latest(_)) => OffsetSpec::Latest,
            Some(query::At::TimestampMs(time)) => OffsetSpec::Timestamp(time),
            None => {
                let field = format!("queries[{index}].at");
                return Err(Error::invalid(&field, "absent", "earliest, latest or timestamp_ms"));
            }
        };
        Ok(Query { topic, partition, at })
    };
    queries.into_iter().enumerate().map(query).collect()
}

fn result_to_wire(
    topic: String,
    partition: u32,
    found: Result<FoundOffset, v1::Error>,
) -> list_offsets_response::Result {
    let base = list_offsets_response::Result { topic, partition, ..Default::default() };
    match found {
        Err(error) => list_offsets_response::Result { error: Some(error), ..base },
        Ok(FoundOffset { offset, leader_epoch, .. }) => list_offsets_response::Result {
            found: offset.is_some(),
            offset: offset.map_or(0, |(offset, _)| offset),
            timestamp_ms: offset.and_then(|(_, time)| time).unwrap_or_default(),
            leader_epoch,
            ..base
        },
    }
}

#[cfg(test)]
mod tests {
    use kontiki_broker::offsets::Backlog;

    use super::*;

    fn query(topic: &str, at: Option<query::At>) -> list_offsets_request::Query {
        list_offsets_request::Query {
            topic: topic.to_owned(),
            partition: 1,
            at,
            ..Default::default()
        }
    }

    #[test]
    fn errors_name_the_invalid_field() {
        let error_detail = |wrong| {
            parse_queries(wrong, Isolation::Uncommitted).expect_err("invalid request").detail
        };
        assert!(error_detail(vec![]).starts_with("the number of queries is 0"));
        let valid = query("t", Some(query::At::Latest(true)));
        let no_topic = query("", Some(query::At::Latest(true)));
        let detail = error_detail(vec![valid.clone(), no_topic]);
        assert!(detail.starts_with("queries[1].topic is empty"), "{detail}");
        let detail = error_detail(vec![query("t", None)]);
        assert!(detail.starts_with("queries[0].at is absent"), "{detail}");
        assert!(error_detail(vec![valid; 1_025]).starts_with("the number of queries is 1025"));
    }

    #[test]
    fn all_query_kinds_are_converted() {
        let requested =
            [query::At::Earliest(true), query::At::Latest(true), query::At::TimestampMs(-1)]
                .map(|at| query("t", Some(at)));
        let got: Vec<OffsetSpec> = parse_queries(requested.to_vec(), Isolation::Uncommitted)
            .expect("valid")
            .into_iter()
            .map(|query| query.at)
            .collect();
        assert_eq!(got, [OffsetSpec::Earliest, OffsetSpec::Latest, OffsetSpec::Timestamp(-1)]);
    }

    #[test]
    fn a_number_of_records_replaces_the_query_kind() {
        let latest = query("t", Some(query::At::Latest(true)));
        let last = list_offsets_request::Query { last_records: 2, before_offset: 9, ..latest };
        let isolation = Isolation::Filtered;
        let parsed = parse_queries(vec![last], isolation).expect("valid");
        assert_eq!(parsed[0].at, OffsetSpec::Before { offset: 9, records: 2, isolation });
    }

    #[test]
    fn not_found_differs_from_offset_0() {
        let found = |offset| {
            result_to_wire(
                "t".to_owned(),
                1,
                Ok(FoundOffset {
                    offset,
                    leader_epoch: 3,
                    last_stable_offset: None,
                    backlog: Backlog::default(),
                }),
            )
        };
        let first = found(Some((0, Some(77))));
        assert_eq!((first.found, first.offset, first.timestamp_ms), (true, 0, 77));
        let none = found(None);
        assert_eq!((none.found, none.offset, none.leader_epoch), (false, 0, 3));
        let failed = result_to_wire("t".to_owned(), 1, Err(v1::Error::default()));
        assert!(failed.error.is_some() && !failed.found);
    }
}
