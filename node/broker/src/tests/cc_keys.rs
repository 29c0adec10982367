//! Messages with several routing keys, as set by the AMQP headers CC and BCC.

use std::time::Duration;

use kontiki_records::Header;
use kontiki_state::settings::Overrides;

use super::exchanges::{
    bind, bodies, bound, copies, exchange, publication, publish, queue, reject,
};
use super::node::{TestNode, node, records};
use crate::exchanges::{
    BindingSpec, BindingTarget, CreateExchange, ExchangeKind, FilterText, Language, Publication,
};
use crate::queues::Message;
use crate::{Code, Kind};

const CC: &str = "kontiki.cc";
const ORIGINAL_CC: &str = "kontiki.dlq.original-cc";
const ROUTING_KEY: &str = "kontiki.routing-key";

fn owned(keys: &[&str]) -> Vec<String> {
    keys.iter().map(|key| (*key).to_owned()).collect()
}

fn with(key: &str, body: &str, cc: &[&str], bcc: &[&str]) -> Publication {
    Publication { cc: owned(cc), bcc: owned(bcc), ..publication(key, body) }
}

async fn queues(node: &TestNode, names: &[&str]) {
    for name in names {
        queue(node, name, &[]).await;
    }
}

async fn only_message(node: &TestNode, queue: &str) -> Message {
    let mut received = node.receive(queue, 10, 20_000).await;
    let message = received.pop().expect("a message arrives");
    assert_eq!(received, [], "{queue} got more than one");
    message
}

/// Returns the values of all headers with this name.
fn values(message: &Message, name: &str) -> Vec<String> {
    let named = message.headers.iter().filter(|header| header.name == name.as_bytes());
    let text = |header: &Header| {
        String::from_utf8_lossy(header.value.as_deref().unwrap_or_default()).into_owned()
    };
    named.map(text).collect()
}

#[tokio::test(start_paused = true)]
async fn a_message_reaches_each_queue_that_any_key_matches_once() {
    let node = node().await;
    queues(&node, &["a", "b", "c"]).await;
    exchange(&node, "direct", ExchangeKind::Direct).await;
    exchange(&node, "topic", ExchangeKind::Topic).await;
    for name in ["a", "b", "c"] {
        bind(&node, "direct", name, name).await;
        bind(&node, "topic", name, &format!("{name}.#")).await;
    }
    bind(&node, "topic", "a", "*.all").await;
    let to_direct =
        BindingSpec { to: BindingTarget::Exchange("direct".to_owned()), ..bound("topic", "", "b") };
    assert!(node.session.bind(to_direct).await.expect("bind succeeds"));

    let sent = with("a", "1", &["x", "a", "c"], &["c", "a"]);
    assert_eq!(copies(&publish(&node, "direct", vec![sent]).await), [2]);
    // The message passes through two exchanges. The second one routes by all of the message's keys,
    // not only the key that led to it.
    let sent = with("a.all", "2", &["b"], &["c"]);
    assert_eq!(copies(&publish(&node, "topic", vec![sent]).await), [3]);
    // The default exchange routes to the queue named by each key.
    let sent = with("c", "3", &["a", "nothing"], &["a"]);
    assert_eq!(copies(&publish(&node, "", vec![sent]).await), [2]);
    assert_eq!(bodies(&node, "a").await, ["1", "2", "3"]);
    assert_eq!(bodies(&node, "b").await, ["2"]);
    assert_eq!(bodies(&node, "c").await, ["1", "2", "3"]);
}

#[tokio::test(start_paused = true)]
async fn each_key_is_hashed_separately_by_a_consistent_hash_exchange() {
    let node = node().await;
    let names = ["a", "b", "c", "d"];
    queues(&node, &names).await;
    exchange(&node, "hash", ExchangeKind::ConsistentHash { header: None }).await;
    for name in names {
        bind(&node, "hash", name, "10").await;
    }
    let keys: Vec<String> = (0..40).map(|number| number.to_string()).collect();
    let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
    let sent = with(keys[0], "x", &keys[1..20], &keys[20..]);
    assert_eq!(copies(&publish(&node, "hash", vec![sent]).await), [4], "one copy per queue");
}

#[tokio::test(start_paused = true)]
async fn consumers_see_cc_keys_but_not_bcc_keys() {
    let node = node().await;
    queues(&node, &["a", "b"]).await;
    let sent = with("a", "1", &["x", "y", "x"], &["b", "z"]);
    assert_eq!(copies(&publish(&node, "", vec![sent]).await), [2]);
    for name in ["a", "b"] {
        let message = only_message(&node, name).await;
        assert_eq!(values(&message, ROUTING_KEY), ["a"]);
        assert_eq!(values(&message, CC), ["x", "y", "x"]);
        let known = ["a", "x", "y", ""];
        let is_known = |header: &Header| {
            known
                .iter()
                .any(|known| header.value.as_deref().unwrap_or_default() == known.as_bytes())
        };
        assert!(message.headers.iter().all(is_known), "{:?}", message.headers);
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_with_no_matching_key_goes_to_the_alternate_or_is_returned() {
    let node = node().await;
    queues(&node, &["a", "rest"]).await;
    exchange(&node, "late", ExchangeKind::Direct).await;
    let create = CreateExchange {
        alternate: Some("late".to_owned()),
        ..CreateExchange::new("direct", ExchangeKind::Direct)
    };
    node.session.create_exchange(create).await.expect("create succeeds");
    bind(&node, "direct", "a", "a").await;
    bind(&node, "late", "rest", "r").await;
    let mandatory =
        |cc: &[&str], bcc: &[&str]| Publication { mandatory: true, ..with("x", "m", cc, bcc) };
    // The alternate exchange is used only if none of a message's routing keys matches a binding.
    let sent = vec![mandatory(&["r"], &["a"]), mandatory(&["y", "r"], &[]), mandatory(&[], &["r"])];
    assert_eq!(copies(&publish(&node, "direct", sent).await), [1, 1, 1]);
    assert_eq!(bodies(&node, "a").await.len(), 1);
    assert_eq!(bodies(&node, "rest").await.len(), 2);
    let returned = publish(&node, "direct", vec![mandatory(&["y"], &["z"])]).await;
    let error = returned[0].clone().expect_err("returned");
    assert_eq!((error.kind, error.code), (Kind::NotFound, Code::RETURNED));
    assert!(error.detail.contains("\"x\" (and 2 more keys)"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn key_limits_are_enforced_and_the_error_names_the_field() {
    let node = node().await;
    queue(&node, "a", &[]).await;
    let long = "k".repeat(256);
    let many = vec!["k"; 32];
    let sent = vec![
        with("a", "1", &many, &many),
        with("x", "2", &many, &[&many[..], &["a"]].concat()),
        with("a", "3", &["k", &long], &[]),
        with("a", "4", &[&long[..255]], &["k", "k", &long]),
        with(&long, "5", &["a"], &[]),
        publication("a", "6"),
    ];
    let results = publish(&node, "", sent).await;
    let assert_invalid = |index: usize, prefix: &str| {
        let error = results[index].clone().expect_err("refused");
        assert_eq!((error.kind, error.code), (Kind::Invalid, Code::INVALID_FIELD));
        assert!(error.detail.starts_with(prefix), "{error}");
    };
    assert_invalid(1, "messages[1]: the number of keys in cc and bcc is 65, expected at most 64");
    assert_invalid(2, "messages[2]: the length of cc[1] is 256 bytes, expected at most 255");
    assert_invalid(3, "messages[3]: the length of bcc[2] is 256 bytes");
    assert_invalid(4, "messages[4]: the length of routing_key is 256 bytes");
    assert_eq!(bodies(&node, "a").await, ["1", "6"]);
}

#[tokio::test(start_paused = true)]
async fn a_filter_is_evaluated_once_however_many_keys_match() {
    let node = node().await;
    queues(&node, &["a", "b"]).await;
    exchange(&node, "topic", ExchangeKind::Topic).await;
    let filtered = |queue: &str, text: &str| {
        let filter = Some(FilterText { language: Language::Cel, text: text.to_owned() });
        BindingSpec { filter, ..bound("topic", queue, "#") }
    };
    // Binding filters can see CC keys, but not BCC keys.
    let cc_only = "headers['kontiki.cc'] == 'y' && !headers.exists(name, headers[name] == 'z')";
    for bound in [filtered("a", "body.n == 1"), filtered("b", cc_only)] {
        assert!(node.session.bind(bound).await.expect("bind succeeds"));
    }
    let sent = with("w", "no json", &["x", "y"], &["z"]);
    assert_eq!(copies(&publish(&node, "topic", vec![sent]).await), [1]);
    assert_eq!(node.metric("broker_binding_filter_errors_total"), 1);
    assert_eq!(bodies(&node, "b").await, ["no json"]);
    assert_eq!(bodies(&node, "a").await, [""; 0]);
}

/// Rejects the one message of a queue.
async fn reject_only(node: &TestNode, queue: &str) {
    let message = only_message(node, queue).await;
    let settled = node.session.settle(queue, vec![reject(message.receipt)]).await;
    settled.expect("a valid call")[0].clone().expect("reject succeeds");
}

#[tokio::test(start_paused = true)]
async fn dead_letters_are_routed_by_their_cc_keys_unless_the_key_is_overridden() {
    let node = node().await;
    queues(&node, &["by-own", "by-cc", "by-bcc", "by-new"]).await;
    exchange(&node, "graveyard", ExchangeKind::Direct).await;
    for (queue, key) in [("by-own", "own"), ("by-cc", "c1"), ("by-bcc", "b"), ("by-new", "new")] {
        bind(&node, "graveyard", queue, key).await;
    }
    bind(&node, "graveyard", "by-cc", "c2").await;
    queue(&node, "plain", &[("dead_letter_exchange", "graveyard")]).await;
    let key = ("dead_letter_routing_key", "new");
    queue(&node, "other", &[("dead_letter_exchange", "graveyard"), key]).await;
    exchange(&node, "work", ExchangeKind::Fanout).await;

    bind(&node, "work", "plain", "").await;
    publish(&node, "work", vec![with("own", "1", &["c1", "c2"], &["b"])]).await;
    reject_only(&node, "plain").await;
    for queue in ["by-own", "by-cc"] {
        let dead = only_message(&node, queue).await;
        assert_eq!(values(&dead, ROUTING_KEY), ["own"]);
        assert_eq!(values(&dead, CC), ["c1", "c2"]);
        assert_eq!(values(&dead, ORIGINAL_CC), [""; 0]);
    }

    node.session.unbind(bound("work", "plain", "")).await.expect("unbind succeeds");
    bind(&node, "work", "other", "").await;
    publish(&node, "work", vec![with("own", "2", &["c1", "c2"], &["b"])]).await;
    reject_only(&node, "other").await;
    let dead = only_message(&node, "by-new").await;
    assert_eq!(values(&dead, ROUTING_KEY), ["new"]);
    assert_eq!(values(&dead, CC), [""; 0]);
    assert_eq!(values(&dead, ORIGINAL_CC), ["c1", "c2"]);
    // Wait until both queues have finished dead-lettering, so that no more copies can arrive.
    for queue in ["plain", "other"] {
        node.until(queue, |queue| queue.counts.moving == 0 && queue.totals.moved == 1).await;
    }
    for queue in ["by-own", "by-cc", "by-bcc", "by-new"] {
        assert_eq!(bodies(&node, queue).await, [""; 0], "{queue} got an extra message");
    }
}

#[tokio::test(start_paused = true)]
async fn kept_bcc_keys_route_dead_letters_and_stay_hidden() {
    const HIDDEN: &str = "hidden-key";
    let shows_key = |bytes: &[u8]| String::from_utf8_lossy(bytes).contains(HIDDEN);
    let node = node().await;
    queues(&node, &["by-bcc", "by-filter"]).await;
    queue(&node, "work", &[("dead_letter_exchange", "graveyard")]).await;
    node.create("log", 1, Overrides::default()).await;
    for (name, queue) in [("in", "work"), ("graveyard", "by-bcc")] {
        exchange(&node, name, ExchangeKind::Direct).await;
        bind(&node, name, queue, HIDDEN).await;
        let to = BindingTarget::Topic("log".to_owned());
        node.session.bind(BindingSpec { to, ..bound(name, "", "own") }).await.unwrap();
        let text = format!("headers.exists(name, headers[name] == '{HIDDEN}')");
        let filter = Some(FilterText { language: Language::Cel, text });
        node.session.bind(BindingSpec { filter, ..bound(name, "by-filter", "own") }).await.unwrap();
    }
    let sent = Publication { keeps_bcc: true, ..with("own", "1", &[], &[HIDDEN]) };
    assert_eq!(copies(&publish(&node, "in", vec![sent]).await), [2]);
    reject_only(&node, "work").await;
    let dead = only_message(&node, "by-bcc").await;
    assert!(!dead.headers.iter().filter_map(|header| header.value.as_deref()).any(shows_key));
    node.until("work", |queue| queue.counts.moving == 0 && queue.totals.moved == 1).await;
    assert_eq!(bodies(&node, "by-filter").await, [""; 0]);
    let fetched = node.fetch("log", &[(0, 0)], Duration::ZERO).await.remove(0).unwrap();
    assert_eq!(records(&fetched.batches).len(), 2);
    assert!(!fetched.batches.iter().any(|batch| shows_key(batch)));
}

#[tokio::test(start_paused = true)]
async fn every_key_of_a_native_publish_to_a_default_exchange_must_name_a_queue() {
    let node = node().await;
    queue(&node, "a", &[]).await;
    let native =
        |key: &str, cc: &[&str]| Publication { requires_queues: true, ..with(key, "m", cc, &[]) };
    for name in ["", "vhost:/:"] {
        let sent = vec![native("typo", &[]), native("a", &["typo"]), native("", &[])];
        for result in publish(&node, name, sent).await {
            let error = result.unwrap_err();
            assert_eq!((error.kind, error.code), (Kind::NotFound, Code::RETURNED));
            assert!(error.detail.contains("does not exist"), "{error}");
        }
    }
    let sent = vec![native("", &["a"]), publication("typo", "m")];
    assert_eq!(copies(&publish(&node, "", sent).await), [1, 0]);
    assert_eq!(copies(&publish(&node, "amq.direct", vec![native("typo", &[])]).await), [0]);
    assert_eq!(bodies(&node, "a").await.len(), 1);
}
