//! `Publish`: publishes messages to an exchange.

use std::time::Duration;

use kontiki_broker::Error;
use kontiki_broker::exchanges::{Publication, Publish, PublishOutcome};
use kontiki_broker::options::bounds;
use kontiki_proto::v1;

use crate::call::Call;
use crate::deadline::Deadline;
use crate::queue::message_from_wire;
use crate::{Service, fields};

/// Maximum number of message IDs in a publish response, one per message and destination queue.
/// Above this number, the response omits the IDs.
const IDS_MAX: usize = 1_000;

type PublishedResult = v1::publish_response::Result;

/// Validates a publish request and converts it for the broker.
pub(super) fn parse_request(
    request: v1::PublishRequest,
    deadline: Deadline,
) -> Result<Publish, Error> {
    let v1::PublishRequest { exchange, messages, timeout_ms, correlation_id: _ } = request;
    let timeout_ms = match timeout_ms {
        0 => bounds::TIMEOUT_MS_DEFAULT,
        timeout_ms => fields::in_range("timeout_ms", timeout_ms, bounds::TIMEOUT_MS_MAX)?,
    };
    let messages = publications_from_wire(messages)?;
    let timeout = deadline.limit(Duration::from_millis(timeout_ms.into()));
    Ok(Publish { exchange, messages, timeout })
}

/// Converts the messages of a request. An error names the message.
pub(crate) fn publications_from_wire(
    messages: Vec<v1::Publication>,
) -> Result<Vec<Publication>, Error> {
    let publications = (0_usize..).zip(messages).map(|(index, publication)| {
        let v1::Publication { routing_key, mandatory, message, cc, bcc } = publication;
        let message = message_from_wire(message.unwrap_or_default())
            .map_err(|error| error.about(format_args!("messages[{index}]")))?;
        let native = Publication { requires_queues: true, ..Publication::default() };
        Ok(Publication { routing_key, cc, bcc, mandatory, message, ..native })
    });
    publications.collect()
}

pub(super) async fn publish(
    service: &Service,
    request: v1::PublishRequest,
    call: Call,
) -> Result<v1::PublishResponse, Error> {
    let published = service.session.publish(parse_request(request, call.deadline)?).await?;
    Ok(v1::PublishResponse { results: service.publish_results(published) })
}

impl Service {
    /// Converts the outcomes of one request's messages to protobuf results.
    pub(crate) fn publish_results(
        &self,
        published: Vec<Result<PublishOutcome, Error>>,
    ) -> Vec<PublishedResult> {
        let copies: usize = published.iter().flatten().map(|one| one.copies.len()).sum();
        let result = |outcome: Result<PublishOutcome, Error>| match outcome {
            Ok(PublishOutcome { copies: sent }) => {
                let queues = u32::try_from(sent.len()).unwrap_or(u32::MAX);
                let ids = sent.into_iter().map(|sent| sent.message_id);
                let message_ids = if copies > IDS_MAX { Vec::new() } else { ids.collect() };
                PublishedResult { error: None, queues, message_ids }
            }
            Err(error) => PublishedResult {
                error: Some(self.wire_error(error)),
                queues: 0,
                message_ids: Vec::new(),
            },
        };
        published.into_iter().map(result).collect()
    }
}
