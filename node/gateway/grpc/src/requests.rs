//! `kontiki.v1.Requests`: request/reply messaging.

use std::sync::Arc;
use std::time::Duration;

use kontiki_broker::Error;
use kontiki_broker::options::bounds;
use kontiki_broker::queues::NewMessage;
use kontiki_broker::requests::{Reply, Request};
use kontiki_proto::v1;
use kontiki_proto::v1::requests_server::Requests;

use super::call::{Call, calls};
use super::deadline::Deadline;
use super::metering::Reservations;
use super::queue::{headers_from_wire, headers_to_wire};
use super::{Service, fields};

calls! {
    impl Requests {
        manual self::request(RequestRequest) -> RequestResponse;
        timed self::reply(ReplyRequest) -> ReplyResponse;
    }
}

async fn request(
    service: &Service,
    request: v1::RequestRequest,
    call: Call,
) -> Result<v1::RequestResponse, Error> {
    let reservation = Reservations::from_extensions(&call.extensions).next();
    let request = parse_request(request, call.deadline)?;
    let reply = service
        .session
        .request(Request { reservation: reservation.map(Arc::new), ..request })
        .await?;
    Ok(v1::RequestResponse {
        body: reply.body,
        headers: headers_to_wire(reply.headers),
        error: reply.error,
        correlation_id: reply.correlation_id,
    })
}

async fn reply(service: &Service, request: v1::ReplyRequest) -> Result<v1::ReplyResponse, Error> {
    let v1::ReplyRequest { reply_to, body, headers, error, correlation_id } = request;
    fields::non_empty("reply_to", &reply_to)?;
    let headers = headers_from_wire(headers);
    let reply = Reply { reply_to, body, headers, error, correlation_id };
    service.session.reply(reply).await?;
    Ok(v1::ReplyResponse {})
}

fn parse_request(request: v1::RequestRequest, deadline: Deadline) -> Result<Request, Error> {
    let v1::RequestRequest { queue, body, key, headers, timeout_ms, priority, group } = request;
    fields::non_empty("queue", &queue)?;
    let timeout_ms = match timeout_ms {
        0 => bounds::TIMEOUT_MS_DEFAULT,
        timeout_ms => fields::in_range("timeout_ms", timeout_ms, bounds::TIMEOUT_MS_MAX)?,
    };
    let message = NewMessage {
        key,
        body,
        headers: headers_from_wire(headers),
        priority: fields::in_range("priority", priority, u8::MAX)?,
        group,
        ..NewMessage::default()
    };
    // Limit the timeout to the deadline, so that the request expires once the client stops waiting.
    let timeout = deadline.limit(Duration::from_millis(timeout_ms.into()));
    Ok(Request { queue, message, timeout, reservation: None })
}

#[cfg(test)]
mod tests {
    use super::*;
    use kontiki_broker::{Code, Kind};
    use tonic::metadata::{MetadataMap, MetadataValue};

    fn request() -> v1::RequestRequest {
        v1::RequestRequest { queue: "jobs".to_owned(), ..v1::RequestRequest::default() }
    }

    #[test]
    fn the_timeout_is_limited_to_the_deadline() {
        let no_deadline = Deadline::from_metadata(&MetadataMap::new());
        let timeout = |timeout_ms, deadline| {
            parse_request(v1::RequestRequest { timeout_ms, ..request() }, deadline).unwrap().timeout
        };
        assert_eq!(timeout(0, no_deadline), Duration::from_secs(30));
        assert_eq!(timeout(300_000, no_deadline), Duration::from_secs(300));
        let mut metadata = MetadataMap::new();
        metadata.insert("grpc-timeout", MetadataValue::from_static("1S"));
        assert!(timeout(5_000, Deadline::from_metadata(&metadata)) < Duration::from_secs(1));
    }

    #[test]
    fn errors_name_the_invalid_field() {
        let wrong = [
            (v1::RequestRequest::default(), "queue is empty"),
            (v1::RequestRequest { timeout_ms: 300_001, ..request() }, "timeout_ms is 300001"),
            (v1::RequestRequest { priority: 256, ..request() }, "priority is 256"),
        ];
        for (request, expected) in wrong {
            let error =
                parse_request(request, Deadline::from_metadata(&MetadataMap::new())).unwrap_err();
            assert_eq!((error.kind, error.code), (Kind::Invalid, Code::INVALID_FIELD));
            assert!(error.detail.starts_with(expected), "{error}");
        }
    }
}
