//! Tests of exchanges and bindings: validation, cascading deletes and frozen encodings.

use std::fmt::Write as _;

use kontiki_storage::id::{NodeId, TopicId};

use crate::catalog::{
    AlterExchange, Argument, Bind, BindingId, Catalog, Command, Component, CreateExchange,
    CreateTopic, Destination, Effect, ExchangeKind, FeatureLevel, InitCluster, Limits, Parameter,
    ParameterKey, Reply, Route, RoutingChange,
};
use crate::filter::{FilterText, Language, PatternSyntax};
use crate::queue::QueueSettings;
use crate::rejection::{ExchangeRejection, Rejection};
use crate::settings::Overrides;
use crate::shard;
use crate::tests::frozen::hex;
use crate::tests::{Shard, spec};

fn init(feature_level: FeatureLevel, limits: Limits) -> Command {
    Command::InitCluster(InitCluster {
        cluster_id: "kontiki".to_owned(),
        shard_count: 2,
        replication_factor: 1,
        nodes: vec![spec(1, 1, None)],
        catalog_nodes: vec![NodeId(1)],
        limits,
        feature_level,
    })
}

fn topic(name: &str, queue: Option<QueueSettings>) -> Command {
    Command::CreateTopic(CreateTopic {
        name: name.to_owned(),
        partitions: 1,
        overrides: Overrides::default(),
        request: None,
        validate_only: false,
        queue,
    })
}

fn exchange(name: &str, kind: ExchangeKind) -> CreateExchange {
    CreateExchange {
        name: name.to_owned(),
        kind,
        alternate: None,
        internal: false,
        auto_delete: false,
        delayed: false,
        labels: Default::default(),
    }
}

fn route(source: &str, destination: Destination, key: &str) -> Route {
    let (source, key) = (source.to_owned(), key.to_owned());
    Route { source, destination, key, syntax: PatternSyntax::Amqp, arguments: Vec::new() }
}

fn to_queue(source: &str, queue: u64, key: &str) -> Command {
    let route = route(source, Destination::Queue(TopicId(queue)), key);
    Command::Bind(Bind { route, filter: None, labels: Default::default() })
}

fn to_exchange(source: &str, destination: &str) -> Command {
    let route = route(source, Destination::Exchange(destination.to_owned()), "");
    Command::Bind(Bind { route, filter: None, labels: Default::default() })
}

fn catalog_with(limits: Limits) -> Shard {
    catalog_at(FeatureLevel::NEWEST, limits)
}

/// Returns a catalog with three exchanges, two queues (topics 1 and 3) and a log (topic 2).
fn catalog_at(level: FeatureLevel, limits: Limits) -> Shard {
    let mut shard = Shard::new(0);
    for command in [
        init(level, limits),
        topic("jobs", Some(QueueSettings::default())),
        topic("letters", None),
        topic("mails", Some(QueueSettings::default())),
    ] {
        shard.apply(command, &[]).unwrap();
    }
    for (name, kind) in [
        ("direct", ExchangeKind::Direct),
        ("topics", ExchangeKind::Topic),
        ("all", ExchangeKind::Fanout),
    ] {
        shard.apply(Command::CreateExchange(exchange(name, kind)), &[]).unwrap();
    }
    shard.effects.catalog.clear();
    shard
}

fn catalog() -> Shard {
    catalog_with(Limits::default())
}

fn catalog_of(shard: &Shard) -> &Catalog {
    shard.machine.catalog().unwrap()
}

fn changed(shard: &mut Shard, command: Command) -> bool {
    let reply = shard.apply(command, &[]).unwrap();
    let shard::Reply::Catalog(Reply::RoutingUpdated { changed, .. }) = reply else {
        panic!("{reply:?}")
    };
    changed
}

fn rejection_of(shard: &mut Shard, command: Command) -> Rejection {
    let before = shard.hash();
    let rejection = shard.apply(command, &[]).unwrap_err();
    assert_eq!(shard.hash(), before, "a rejected command changed the state");
    rejection
}

#[test]
fn an_identical_declaration_is_a_no_op_and_a_different_one_is_rejected() {
    let mut shard = catalog();
    let same = exchange("direct", ExchangeKind::Direct);
    assert!(!changed(&mut shard, Command::CreateExchange(same.clone())));
    assert!(shard.effects.catalog.is_empty());
    let kind = CreateExchange { kind: ExchangeKind::Fanout, ..same.clone() };
    let internal = CreateExchange { internal: true, ..same.clone() };
    let alternate = CreateExchange { alternate: Some("all".to_owned()), ..same };
    for (other, expected) in [
        (kind, "kind direct, not fanout"),
        (internal, "internal false, not true"),
        (alternate, "alternate exchange none, not \"all\""),
    ] {
        let rejection = rejection_of(&mut shard, Command::CreateExchange(other));
        assert_eq!(rejection.code(), 261);
        assert!(rejection.to_string().contains(expected), "{rejection}");
    }
}

#[test]
fn reserved_and_invalid_names_are_rejected() {
    let mut shard = catalog_at(FeatureLevel(5), Limits::default());
    for name in ["", "amq.direct", "kontiki.x"] {
        let create = Command::CreateExchange(exchange(name, ExchangeKind::Direct));
        assert_eq!(rejection_of(&mut shard, create).code(), 262, "{name}");
        let delete = Command::DeleteExchange { name: name.to_owned(), if_unused: false };
        assert_eq!(rejection_of(&mut shard, delete).code(), 262, "{name}");
        assert_eq!(rejection_of(&mut shard, to_queue(name, 1, "k")).code(), 262, "{name}");
        assert_eq!(rejection_of(&mut shard, to_exchange("all", name)).code(), 262, "{name}");
    }
    for name in ["a\nb".to_owned(), "x".repeat(256)] {
        let create = Command::CreateExchange(exchange(&name, ExchangeKind::Direct));
        assert_eq!(rejection_of(&mut shard, create).code(), 3, "{name}");
    }
}

#[test]
fn a_binding_is_unique_and_has_one_filter() {
    let mut shard = catalog();
    assert!(changed(&mut shard, to_queue("direct", 1, "k")));
    assert!(!changed(&mut shard, to_queue("direct", 1, "k")));
    assert!(changed(&mut shard, to_queue("direct", 1, "l")));
    let text = "body.a > 1".to_owned();
    let filter = Some(FilterText { language: Language::Cel, text });
    let key = route("direct", Destination::Queue(TopicId(1)), "k");
    let bind = Bind { route: key.clone(), filter, labels: Default::default() };
    assert_eq!(rejection_of(&mut shard, Command::Bind(bind.clone())).code(), 266);
    assert!(changed(&mut shard, Command::Unbind { route: key.clone() }));
    assert!(!changed(&mut shard, Command::Unbind { route: key }));
    assert!(changed(&mut shard, Command::Bind(bind)));
}

/// Returns a command that binds two exchanges with a CEL filter.
fn filtered(source: &str, destination: &str, text: &str) -> Command {
    let route = route(source, Destination::Exchange(destination.to_owned()), "");
    let filter = Some(FilterText { language: Language::Cel, text: text.to_owned() });
    Command::Bind(Bind { route, filter, labels: Default::default() })
}

#[test]
fn filters_between_exchanges_require_their_feature_level() {
    let mut shard = catalog_at(FeatureLevel(1), Limits::default());
    let rejection = rejection_of(&mut shard, filtered("all", "direct", "body.n > 1"));
    assert_eq!(rejection.code(), 3);
    let expected = "the cluster's feature level is 1, expected at least 2 for a filter on a \
                    binding to the exchange direct: upgrade all nodes, then run `kontiki cluster \
                    raise-feature-level`";
    assert!(rejection.to_string().starts_with(expected), "{rejection}");
    shard.apply(Command::SetFeatureLevel { level: FeatureLevel::EXCHANGE_FILTERS }, &[]).unwrap();
    assert!(changed(&mut shard, filtered("all", "direct", "body.n > 1")));
    assert!(!changed(&mut shard, filtered("all", "direct", "body.n > 1")));
    assert_eq!(rejection_of(&mut shard, filtered("all", "direct", "body.n > 2")).code(), 266);
    // A binding that would create a routing loop is rejected even if it has a filter.
    assert_eq!(rejection_of(&mut shard, filtered("direct", "all", "body.n > 1")).code(), 264);
    assert_eq!(rejection_of(&mut shard, to_exchange("direct", "all")).code(), 264);
    assert_eq!(rejection_of(&mut shard, filtered("all", "topics", "")).code(), 3);
    shard.reload();
    let delete = Command::DeleteExchange { name: "direct".to_owned(), if_unused: false };
    assert!(changed(&mut shard, delete));
    assert_eq!(catalog_of(&shard).routes().bindings_count(), 0);
}

#[test]
fn argument_order_is_ignored_and_syntax_matters_only_for_patterns() {
    let mut shard = catalog();
    let one = |name: &str| Argument { name: name.to_owned(), value: Some(b"v".to_vec()) };
    let bind = |source: &str, syntax, arguments: Vec<Argument>| {
        let route = route(source, Destination::Queue(TopicId(1)), "a.>");
        Command::Bind(Bind {
            route: Route { syntax, arguments, ..route },
            filter: None,
            labels: Default::default(),
        })
    };
    let (amqp, nats) = (PatternSyntax::Amqp, PatternSyntax::Nats);
    assert!(changed(&mut shard, bind("direct", amqp, vec![one("a"), one("b")])));
    assert!(!changed(&mut shard, bind("direct", nats, vec![one("b"), one("a")])));
    assert!(changed(&mut shard, bind("topics", amqp, Vec::new())));
    assert!(changed(&mut shard, bind("topics", nats, Vec::new())));
    assert_eq!(rejection_of(&mut shard, bind("all", amqp, vec![one("a"), one("a")])).code(), 3);
}

#[test]
fn unknown_sources_and_destinations_are_rejected() {
    let mut shard = catalog();
    assert_eq!(rejection_of(&mut shard, to_queue("nowhere", 1, "")).code(), 260);
    assert_eq!(rejection_of(&mut shard, to_exchange("all", "nowhere")).code(), 260);
    let unbind = Command::Unbind { route: Route::first_of("nowhere") };
    assert_eq!(rejection_of(&mut shard, unbind).code(), 260);
    let delete = Command::DeleteExchange { name: "nowhere".to_owned(), if_unused: false };
    assert_eq!(rejection_of(&mut shard, delete).code(), 260);
    assert_eq!(rejection_of(&mut shard, to_queue("all", 9, "")).code(), 221);
    let mut shard = catalog_at(FeatureLevel(5), Limits::default());
    assert_eq!(
        rejection_of(&mut shard, to_queue("all", 2, "")),
        Rejection::TopicNotAQueue(TopicId(2))
    );
}

#[test]
fn exchange_loops_are_rejected_at_older_feature_levels() {
    let mut shard = catalog_at(FeatureLevel(5), Limits::default());
    assert!(changed(&mut shard, to_exchange("direct", "topics")));
    assert!(changed(&mut shard, to_exchange("topics", "all")));
    // Two paths to the same exchange are not a loop.
    assert!(changed(&mut shard, to_exchange("direct", "all")));
    let path = |path: &[&str]| {
        let path = path.iter().map(|name| (*name).to_owned()).collect();
        Rejection::from(ExchangeRejection::Loop { path })
    };
    let rejection = rejection_of(&mut shard, to_exchange("all", "direct"));
    assert_eq!(rejection, path(&["all", "direct", "all"]));
    let rejection = rejection_of(&mut shard, to_exchange("all", "topics"));
    assert_eq!(rejection, path(&["all", "topics", "all"]));
    let rejection = rejection_of(&mut shard, to_exchange("all", "all"));
    assert_eq!(rejection, path(&["all", "all"]));
}

#[test]
fn bindings_are_deleted_with_their_source_or_destination() {
    let mut shard = catalog();
    for command in [
        to_queue("direct", 1, "a"),
        to_queue("direct", 3, "a"),
        to_queue("all", 1, ""),
        to_exchange("topics", "direct"),
    ] {
        assert!(changed(&mut shard, command));
    }
    shard.effects.catalog.clear();
    shard.apply(Command::DeleteTopic { topic: TopicId(1) }, &[]).unwrap();
    let routes = catalog_of(&shard).routes();
    let remaining: Vec<u64> =
        routes.bindings_after(BindingId(0)).map(|binding| binding.id.0).collect();
    assert_eq!(remaining, [2, 4]);
    let unbound =
        |effect: &&Effect| matches!(effect, Effect::RoutingChanged(RoutingChange::Unbound(_)));
    assert_eq!(shard.effects.catalog.iter().filter(unbound).count(), 2);

    let delete = |if_unused| Command::DeleteExchange { name: "direct".to_owned(), if_unused };
    assert_eq!(rejection_of(&mut shard, delete(true)).code(), 263);
    let reply = shard.apply(delete(false), &[]).unwrap();
    let all = Reply::RoutingUpdated { changed: true, unbound: 2 };
    assert_eq!(reply, shard::Reply::Catalog(all));
    assert_eq!(catalog_of(&shard).routes().bindings_count(), 0);
    let last = shard.effects.catalog.last();
    assert!(matches!(last, Some(Effect::RoutingChanged(RoutingChange::ExchangeDeleted(_)))));
    shard.reload();
}

#[test]
fn configured_limits_are_enforced() {
    let limits = Limits { exchanges_max: Some(3), bindings_max: Some(1), ..Limits::default() };
    let mut shard = catalog_with(limits);
    let create = Command::CreateExchange(exchange("more", ExchangeKind::Direct));
    let rejection = rejection_of(&mut shard, create);
    assert!(rejection.to_string().contains("3 exchanges and exchanges_max is 3"), "{rejection}");
    assert!(changed(&mut shard, to_queue("direct", 1, "a")));
    let rejection = rejection_of(&mut shard, to_queue("direct", 1, "b"));
    assert!(rejection.to_string().contains("1 bindings and bindings_max is 1"), "{rejection}");
    let none = Limits { bindings_max: Some(0), ..limits };
    assert_eq!(rejection_of(&mut shard, Command::SetLimits { limits: none }).code(), 3);
}

#[test]
fn deleted_queues_do_not_block_creation_once_they_can_drain() {
    let limits = Limits { topics_max: 3, partitions_max: 3, ..Limits::default() };
    let create = || topic("worker", Some(QueueSettings::default()));
    let mut shard = catalog_at(FeatureLevel::SQS_AMQP, limits);
    shard.apply(Command::DeleteTopic { topic: TopicId(3) }, &[]).unwrap();
    assert_eq!(rejection_of(&mut shard, create()).code(), 224);

    let mut shard = catalog_with(limits);
    for id in 3..8 {
        shard.apply(Command::DeleteTopic { topic: TopicId(id) }, &[]).unwrap();
        shard.apply(create(), &[]).unwrap();
    }
    assert_eq!(rejection_of(&mut shard, topic("more", None)).code(), 224);
    shard.reload();
}

#[test]
fn suspended_subscriptions_are_tracked_separately_and_reported_at_the_limit() {
    let mut shard = catalog_with(Limits { bindings_max: Some(2), ..Limits::default() });
    shard.apply(Command::CreateExchange(exchange("sns.a", ExchangeKind::Direct)), &[]).unwrap();
    assert!(changed(&mut shard, to_queue("sns.a", 1, "raw")));
    assert!(changed(&mut shard, to_queue("sns.a", 3, "raw")));
    let counts_after = |shard: &mut Shard, command: Command| {
        shard.apply(command, &[]).unwrap();
        shard.reload();
        let routes = catalog_of(shard).routes();
        (routes.active_from("sns.a").count(), routes.resumable_from("sns.a").count())
    };
    assert_eq!(counts_after(&mut shard, Command::DeleteTopic { topic: TopicId(1) }), (1, 0));
    let rejection = rejection_of(&mut shard, to_queue("direct", 3, "a")).to_string();
    assert!(rejection.contains("2 bindings (1 of them are SNS subscriptions"), "{rejection}");
    // Recreating the deleted queue reactivates its SNS subscription, but creating a topic with that
    // name does not.
    assert_eq!(counts_after(&mut shard, topic("jobs", None)), (1, 1));
    assert_eq!(counts_after(&mut shard, Command::DeleteTopic { topic: TopicId(4) }), (1, 0));
    assert_eq!(counts_after(&mut shard, topic("jobs", Some(QueueSettings::default()))), (2, 0));
    assert_eq!(catalog_of(&shard).routes().suspended_count(), 0);
}

#[test]
fn binding_ids_are_not_reused() {
    let mut shard = catalog();
    assert!(changed(&mut shard, to_queue("direct", 1, "a")));
    let route = route("direct", Destination::Queue(TopicId(1)), "a");
    assert!(changed(&mut shard, Command::Unbind { route: route.clone() }));
    shard.reload();
    assert!(changed(&mut shard, to_queue("direct", 1, "a")));
    assert_eq!(catalog_of(&shard).routes().binding_of(&route).unwrap().id, BindingId(2));
}

fn parameter(component: Component, host: &str, name: &str) -> Command {
    let key = ParameterKey::new(component, host, name);
    Command::SetParameter(Parameter { key, value: "{}".to_owned() })
}

#[test]
fn deleting_a_virtual_host_deletes_only_its_contents() {
    let mut shard = catalog();
    assert_eq!(rejection_of(&mut shard, parameter(Component::Policy, "a", "p")).code(), 280);
    assert_eq!(rejection_of(&mut shard, to_queue("vhost:a:amq.topic", 1, "")).code(), 260);
    for (host, id) in [("a", 4), ("ab", 5)] {
        for command in [
            parameter(Component::Host, host, ""),
            parameter(Component::Permission, host, "ann"),
            topic(&format!("vhost:{host}:log"), None),
            parameter(Component::Stream, host, "log"),
            to_queue(&format!("vhost:{host}:amq.topic"), id, "#"),
        ] {
            shard.apply(command, &[]).unwrap();
        }
    }
    let foreign = AlterExchange {
        name: "vhost:a:amq.topic".to_owned(),
        alternate: Some("all".to_owned()),
        labels: Default::default(),
    };
    assert_eq!(rejection_of(&mut shard, Command::AlterExchange(foreign)).code(), 3);
    shard.reload();
    shard.apply(Command::ClearParameter(ParameterKey::new(Component::Host, "a", "")), &[]).unwrap();
    shard.reload();
    let catalog = catalog_of(&shard);
    for (host, exists) in [("a", false), ("ab", true)] {
        assert_eq!(catalog.topic_named(&format!("vhost:{host}:log")).is_some(), exists);
        assert_eq!(catalog.exchange(&format!("vhost:{host}:amq.topic")).is_some(), exists);
        assert_eq!(catalog.access().permissions("ann").any(|row| row.key.host == host), exists);
    }
    shard.apply(Command::DeleteTopic { topic: TopicId(5) }, &[]).unwrap();
    assert_eq!(catalog_of(&shard).parameters().of(Component::Stream, None).count(), 0);
}

#[test]
fn a_chain_of_auto_delete_exchanges_is_deleted_with_its_last_queue() {
    let mut shard = catalog();
    for name in ["a", "b", "never-bound"] {
        let create = CreateExchange { auto_delete: true, ..exchange(name, ExchangeKind::Fanout) };
        assert!(changed(&mut shard, Command::CreateExchange(create)));
    }
    for bind in [to_exchange("a", "b"), to_queue("b", 1, ""), to_queue("b", 3, "")] {
        assert!(changed(&mut shard, bind));
    }
    for (queue, remaining) in [(1, [true; 3]), (3, [false, false, true])] {
        shard.apply(Command::DeleteTopic { topic: TopicId(queue) }, &[]).unwrap();
        shard.reload();
        assert_eq!(
            ["a", "b", "never-bound"].map(|it| catalog_of(&shard).exchange(it).is_some()),
            remaining
        );
    }
}

/// The encoding of runtime parameters is stored on disk, so it must never change.
#[test]
fn parameter_encoding_is_frozen() {
    let (mut shard, command) = (catalog(), parameter(Component::Policy, "/", "p"));
    let row = b"\x82\x83\x02a/apb{}";
    assert_eq!(crate::codec::encode(1, &command), [&b"\x01\x82\x18\x1f\x81"[..], row].concat());
    shard.apply(command, &[]).unwrap();
    shard.write();
    let (key, value) = shard.rows.all().into_iter().find(|(key, _)| key[8] == 13).unwrap();
    assert_eq!((&key[9..], &value[1..]), (&b"\x02/\0p"[..], &row[..]));
}

/// Compares the encodings with a file of expected bytes. Stored data depends on them, so only add
/// lines to that file; never edit one.
#[test]
fn command_row_and_rejection_encoding_is_frozen() {
    let hash = ExchangeKind::ConsistentHash { header: Some("h".to_owned()) };
    let create = CreateExchange {
        alternate: Some("all".to_owned()),
        internal: true,
        ..exchange("hash", hash)
    };
    let value = Some(vec![1, 2]);
    let arguments = vec![
        Argument { name: "a".to_owned(), value },
        Argument { name: "b".to_owned(), value: None },
    ];
    let nats = Route {
        syntax: PatternSyntax::Nats,
        arguments,
        ..route("topics", Destination::Queue(TopicId(1)), "a.>")
    };
    let filter = FilterText { language: Language::PolicyOnBody, text: "{}".to_owned() };
    let bind = Bind { route: nats.clone(), filter: Some(filter), labels: Default::default() };
    let commands = [
        Command::CreateExchange(create),
        Command::Bind(bind),
        to_exchange("direct", "all"),
        Command::Unbind { route: nats },
        Command::DeleteExchange { name: "all".to_owned(), if_unused: true },
    ];
    let mut text = String::new();
    let mut shard = catalog();
    for command in commands {
        let command = shard::Command::from(command);
        let bytes = command.encode();
        assert_eq!(shard::Command::decode(&bytes), Ok(command));
        writeln!(text, "command {}", hex(&bytes)).unwrap();
        let reply = shard.apply_bytes(&bytes, &[]);
        shard.write();
        writeln!(text, "reply {}", hex(&reply)).unwrap();
        for (key, value) in shard.rows.all() {
            if matches!(key[8], 3 | 7 | 8) {
                writeln!(text, "row {} {}", hex(&key), hex(&value)).unwrap();
            }
        }
    }
    let rejection = rejection_of(&mut shard, to_exchange("all", "nowhere"));
    writeln!(text, "refusal {}", hex(&rejection.encode())).unwrap();
    let frozen = include_str!("exchanges.txt");
    assert!(text == frozen, "the encoding changed to:\n\n{text}");
}
