//! Protobuf conversions for pattern syntax, start points and positions.

use kontiki_broker::Error;
use kontiki_broker::subscriptions::{PartitionPosition, PatternSyntax, Start};
use kontiki_proto::v1;
use v1::start_at::At;

use crate::fields;

pub(super) fn syntax_from_wire(value: i32) -> Result<PatternSyntax, Error> {
    Ok(match fields::parse_enum("syntax", value, v1::PatternSyntax::as_str_name)? {
        v1::PatternSyntax::Nats => PatternSyntax::Nats,
        v1::PatternSyntax::Amqp => PatternSyntax::Amqp,
    })
}

pub(super) fn syntax_to_wire(syntax: PatternSyntax) -> i32 {
    let wire = match syntax {
        PatternSyntax::Nats => v1::PatternSyntax::Nats,
        PatternSyntax::Amqp => v1::PatternSyntax::Amqp,
    };
    wire.into()
}

pub(super) fn start_from_wire(from: Option<v1::StartAt>) -> Result<Option<Start>, Error> {
    let Some(v1::StartAt { at }) = from else { return Ok(None) };
    match at {
        Some(At::Earliest(true)) => Ok(Some(Start::Earliest)),
        Some(At::Latest(true)) => Ok(Some(Start::Latest)),
        Some(At::TimestampMs(ms)) => Ok(Some(Start::Timestamp(ms))),
        Some(At::Earliest(false) | At::Latest(false)) | None => {
            let expected = "earliest = true, latest = true or timestamp_ms";
            Err(Error::invalid("from", "empty", expected))
        }
    }
}

pub(super) fn start_to_wire(start: Start) -> v1::StartAt {
    let at = match start {
        Start::Earliest => At::Earliest(true),
        Start::Latest => At::Latest(true),
        Start::Timestamp(ms) => At::TimestampMs(ms),
    };
    v1::StartAt { at: Some(at) }
}

pub(super) fn position_from_wire(position: v1::SubscriptionPosition) -> PartitionPosition {
    let v1::SubscriptionPosition { topic, partition, offset } = position;
    PartitionPosition { topic: topic.into(), partition, offset }
}

pub(super) fn position_to_wire(position: PartitionPosition) -> v1::SubscriptionPosition {
    let PartitionPosition { topic, partition, offset } = position;
    v1::SubscriptionPosition { topic: topic.to_string(), partition, offset }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn starts_and_syntaxes_round_trip() {
        for one in [Start::Earliest, Start::Latest, Start::Timestamp(-7)] {
            assert_eq!(start_from_wire(Some(start_to_wire(one))), Ok(Some(one)));
        }
        for one in [PatternSyntax::Nats, PatternSyntax::Amqp] {
            assert_eq!(syntax_from_wire(syntax_to_wire(one)), Ok(one));
        }
    }

    #[test]
    fn an_empty_start_and_an_unknown_syntax_are_rejected() {
        assert!(start_from_wire(Some(v1::StartAt { at: None })).is_err());
        assert!(start_from_wire(Some(v1::StartAt { at: Some(At::Earliest(false)) })).is_err());
        assert!(syntax_from_wire(7).is_err());
    }
}
