//! Protobuf conversions for exchanges and bindings.

use kontiki_broker::Error;
use kontiki_broker::exchanges::{
    Argument, BindingSpec, BindingTarget, CreateExchange, Exchange, ExchangeKind, Labels,
    PatternSyntax,
};
use kontiki_proto::v1;
use v1::binding::{Destination, PatternSyntax as WireSyntax};

use crate::{fields, filters};

pub(super) fn exchange_from_wire(exchange: Option<v1::Exchange>) -> Result<CreateExchange, Error> {
    let exchange = exchange.unwrap_or_default();
    fields::non_empty("exchange", &exchange.exchange)?;
    let kind = kind_from_wire(&exchange)?;
    let v1::Exchange { exchange: name, alternate, internal, auto_delete, delayed, labels, .. } =
        exchange;
    let labels = labels.iter().map(|label| label.split_once('=').unwrap_or((label, "")));
    let labels = labels.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    Ok(CreateExchange { name, kind, alternate, internal, auto_delete, delayed, labels })
}

fn kind_from_wire(exchange: &v1::Exchange) -> Result<ExchangeKind, Error> {
    let header = exchange.hash_header.clone();
    let kind = match exchange.kind() {
        v1::ExchangeKind::Direct => ExchangeKind::Direct,
        v1::ExchangeKind::Topic => ExchangeKind::Topic,
        v1::ExchangeKind::Fanout => ExchangeKind::Fanout,
        v1::ExchangeKind::Random => ExchangeKind::Random,
        v1::ExchangeKind::ModulusHash => ExchangeKind::ModulusHash,
        v1::ExchangeKind::Headers => ExchangeKind::Headers,
        v1::ExchangeKind::ConsistentHash => return Ok(ExchangeKind::ConsistentHash { header }),
        v1::ExchangeKind::Unspecified => {
            let expected =
                "direct, topic, fanout, headers, consistent-hash, random or modulus-hash";
            return Err(Error::invalid("exchange.kind", exchange.kind, expected));
        }
    };
    if let Some(header) = header {
        let expected = "no value (only consistent-hash exchanges use a hash header)";
        return Err(Error::invalid("exchange.hash_header", header, expected));
    }
    Ok(kind)
}

pub(super) fn exchange_to_wire(exchange: &Exchange) -> v1::Exchange {
    let Exchange { name, kind, alternate, internal, created_ms, auto_delete, delayed, labels } =
        exchange.clone();
    let labels = labels.iter().map(|(name, value)| format!("{name}={value}")).collect();
    let (kind, hash_header) = match kind {
        ExchangeKind::Direct => (v1::ExchangeKind::Direct, None),
        ExchangeKind::Topic => (v1::ExchangeKind::Topic, None),
        ExchangeKind::Fanout => (v1::ExchangeKind::Fanout, None),
        ExchangeKind::Random => (v1::ExchangeKind::Random, None),
        ExchangeKind::ModulusHash => (v1::ExchangeKind::ModulusHash, None),
        ExchangeKind::Headers => (v1::ExchangeKind::Headers, None),
        ExchangeKind::ConsistentHash { header } => (v1::ExchangeKind::ConsistentHash, header),
    };
    let kind = kind.into();
    v1::Exchange {
        exchange: name,
        kind,
        alternate,
        internal,
        hash_header,
        created_ms,
        auto_delete,
        delayed,
        labels,
    }
}

pub(super) fn binding_from_wire(binding: Option<v1::Binding>) -> Result<BindingSpec, Error> {
    let binding = binding.unwrap_or_default();
    let syntax = match WireSyntax::try_from(binding.syntax) {
        Ok(WireSyntax::Unspecified) => PatternSyntax::Amqp,
        Ok(WireSyntax::Nats) => PatternSyntax::Nats,
        Err(_) => {
            return Err(Error::invalid(
                "binding.syntax",
                binding.syntax,
                "a value of the PatternSyntax enum",
            ));
        }
    };
    let v1::Binding { exchange, destination, key, arguments, filter, to_topic, .. } = binding;
    let to = match destination {
        Some(Destination::Queue(name)) if to_topic => BindingTarget::Topic(name),
        Some(Destination::Queue(name)) => BindingTarget::Queue(name),
        Some(Destination::ToExchange(name)) => BindingTarget::Exchange(name),
        None => return Err(Error::invalid("binding.destination", "empty", "a queue or exchange")),
    };
    let arguments = arguments.into_iter().map(|argument| {
        let v1::binding::Argument { name, value } = argument;
        Argument { name, value: value.map(Into::into) }
    });
    let filter = filters::from_wire("binding.filter", filter)?;
    let arguments = arguments.collect();
    Ok(BindingSpec { source: exchange, to, key, syntax, arguments, filter, labels: Labels::new() })
}

pub(super) fn binding_to_wire(bound: BindingSpec) -> v1::Binding {
    let BindingSpec { source, to, key, syntax, arguments, filter, labels: _ } = bound;
    let to_topic = matches!(to, BindingTarget::Topic(_));
    let destination = match to {
        BindingTarget::Queue(name) | BindingTarget::Topic(name) => Destination::Queue(name),
        BindingTarget::Exchange(name) => Destination::ToExchange(name),
    };
    let syntax = match syntax {
        PatternSyntax::Amqp => WireSyntax::Unspecified,
        PatternSyntax::Nats => WireSyntax::Nats,
    };
    let arguments = arguments.into_iter().map(|argument| {
        let Argument { name, value } = argument;
        v1::binding::Argument { name, value: value.map(Into::into) }
    });
    let filter = filters::to_wire(filter);
    v1::Binding {
        exchange: source,
        destination: Some(destination),
        key,
        syntax: syntax.into(),
        arguments: arguments.collect(),
        filter,
        to_topic,
    }
}

pub(super) fn destination_from_wire(
    destination: v1::list_bindings_request::Destination,
) -> BindingTarget {
    use v1::list_bindings_request::Destination as ProtoDestination;
    match destination {
        ProtoDestination::Queue(name) => BindingTarget::Queue(name),
        ProtoDestination::ToExchange(name) => BindingTarget::Exchange(name),
    }
}

#[cfg(test)]
mod tests {
    use v1::content_filter::Filter;

    use super::*;

    #[test]
    fn a_binding_round_trips() {
        let argument = |name: &str, value: Option<&'static str>| v1::binding::Argument {
            name: name.to_owned(),
            value: value.map(Into::into),
        };
        let original = v1::Binding {
            to_topic: true,
            exchange: "x".to_owned(),
            destination: Some(Destination::Queue("q".to_owned())),
            key: "a.>".to_owned(),
            syntax: WireSyntax::Nats.into(),
            arguments: vec![argument("a", Some("1")), argument("b", None)],
            filter: Some(v1::ContentFilter { filter: Some(Filter::PolicyOnBody("{}".to_owned())) }),
        };
        assert_eq!(
            binding_to_wire(binding_from_wire(Some(original.clone())).expect("valid")),
            original
        );
        let no_destination = v1::Binding { destination: None, ..original.clone() };
        assert!(
            binding_from_wire(Some(no_destination))
                .expect_err("no destination")
                .detail
                .contains("destination")
        );
        let empty = v1::Binding { filter: Some(v1::ContentFilter::default()), ..original.clone() };
        assert!(
            binding_from_wire(Some(empty))
                .expect_err("empty filter")
                .detail
                .contains("binding.filter")
        );
        let unknown_syntax = v1::Binding { syntax: 9, ..original };
        assert!(
            binding_from_wire(Some(unknown_syntax))
                .expect_err("unknown syntax")
                .detail
                .contains("syntax is 9")
        );
    }

    #[test]
    fn an_exchange_needs_a_kind_and_only_consistent_hash_takes_a_header() {
        let exchange = |kind: v1::ExchangeKind| v1::Exchange {
            exchange: "x".to_owned(),
            kind: kind.into(),
            hash_header: Some("h".to_owned()),
            ..Default::default()
        };
        let header = Some("h".to_owned());
        let declared = |kind| exchange_from_wire(Some(exchange(kind)));
        let hash = declared(v1::ExchangeKind::ConsistentHash).expect("valid").kind;
        assert_eq!(hash, ExchangeKind::ConsistentHash { header });
        let wrong = declared(v1::ExchangeKind::Direct).expect_err("header not allowed");
        assert!(wrong.detail.contains("hash_header"), "{wrong}");
        let none = declared(v1::ExchangeKind::Unspecified).expect_err("no kind");
        assert!(none.detail.contains("exchange.kind"), "{none}");
    }
}
