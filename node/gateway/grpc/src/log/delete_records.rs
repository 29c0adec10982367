//! `DeleteRecords`: deletes all records below an offset.

use kontiki_broker::Error;
use kontiki_broker::records::DeleteTarget;
use kontiki_proto::v1;
use kontiki_proto::v1::{delete_records_request, delete_records_response};

use crate::{Service, fields};

pub(super) async fn delete_records(
    service: &Service,
    request: v1::DeleteRecordsRequest,
) -> Result<v1::DeleteRecordsResponse, Error> {
    let targets = parse_targets(request.targets)?;
    let names: Vec<_> = targets.iter().map(|t| (t.topic.clone(), t.partition)).collect();
    let deleted = service.session.delete_records(targets).await?;
    let results = names.into_iter().zip(deleted).map(|((topic, partition), start)| {
        result_to_wire(topic, partition, start.map_err(|error| service.wire_error(error)))
    });
    Ok(v1::DeleteRecordsResponse { results: results.collect() })
}

fn parse_targets(targets: Vec<delete_records_request::Target>) -> Result<Vec<DeleteTarget>, Error> {
    fields::check_count("targets", targets.len())?;
    let target = |(index, target): (usize, delete_records_request::Target)| {
        let delete_records_request::Target { topic, partition, before_offset, all } = target;
        fields::non_empty(format_args!("targets[{index}].topic"), &topic)?;
        Ok(DeleteTarget { topic, partition, before: (!all).then_some(before_offset) })
    };
    targets.into_iter().enumerate().map(target).collect()
}

fn result_to_wire(
    topic: String,
    partition: u32,
    start: Result<u64, v1::Error>,
) -> delete_records_response::Result {
    let base = delete_records_response::Result { topic, partition, ..Default::default() };
    match start {
        Ok(log_start_offset) => delete_records_response::Result { log_start_offset, ..base },
        Err(error) => delete_records_response::Result { error: Some(error), ..base },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(topic: &str, before_offset: u64, all: bool) -> delete_records_request::Target {
        delete_records_request::Target { topic: topic.to_owned(), partition: 4, before_offset, all }
    }

    #[test]
    fn all_overrides_the_offset_and_0_is_a_valid_offset() {
        let got =
            parse_targets(vec![target("t", 5, false), target("t", 5, true), target("t", 0, false)]);
        let got: Vec<_> = got.expect("valid").into_iter().map(|target| target.before).collect();
        assert_eq!(got, [Some(5), None, Some(0)]);
    }

    #[test]
    fn errors_name_the_invalid_field() {
        let error_detail = |wrong| parse_targets(wrong).expect_err("invalid request").detail;
        assert!(error_detail(vec![]).starts_with("the number of targets is 0"));
        assert!(error_detail(vec![target("", 1, false)]).starts_with("targets[0].topic is empty"));
    }

    #[test]
    fn results_have_an_offset_or_an_error() {
        assert_eq!(result_to_wire("t".to_owned(), 4, Ok(9)).log_start_offset, 9);
        assert!(result_to_wire("t".to_owned(), 4, Err(v1::Error::default())).error.is_some());
    }
}
