//! Tests that a client cannot bypass access rules by reaching a queue indirectly.

use std::collections::BTreeMap;

use kontiki_access::LoginKind::{Password, Token};
use kontiki_access::{Credentials, Kind, ResourceNames, Right, Rights, Rule, RuleSubject};
use kontiki_state::settings::Overrides;

use super::exchanges::{bound, exchange, publication, queue, reject};
use super::logins::authenticator;
use super::node::{TestNode, node};
use crate::exchanges::{
    AlterExchange, BindingSpec, BindingTarget, CreateExchange, ExchangeKind, Publish,
};
use crate::groups::coordinator::{
    CoordinatorRequest, CoordinatorResponse, Heartbeat, Pattern, PatternSyntax, Subscription,
};
use crate::queues::{Create, NewMessage, Redrive};
use crate::{
    Code, Component, Error, Listener, Parameter, ParameterKey, Protocol, Routing, Session,
};

const EXCHANGE: &str = "dead_letter_exchange";
const KEY: &str = "dead_letter_routing_key";
const DEFAULT: &str = "vhost:/:";

/// Parses an access rule for the user `ann`, such as `deny write queue ledger`.
pub(super) fn rule(text: &str) -> Rule {
    let [decision, right, kind, name] = text.split(' ').collect::<Vec<_>>()[..] else {
        panic!("{text} is not a rule")
    };
    Rule {
        subject: RuleSubject::User("ann".to_owned()),
        allow: decision == "allow",
        rights: Right::named(right).map_or(Rights::ALL, |right| Rights::of(&[right])),
        kind: Kind::named(kind),
        names: match name.strip_suffix('*') {
            Some(prefix) => ResourceNames::Prefix(prefix.to_owned()),
            None => ResourceNames::Exact(name.to_owned()),
        },
    }
}

/// Adds rules, and returns a session of the user `ann`.
pub(super) async fn ann(node: &TestNode, rules: &[&str]) -> Session {
    for text in rules {
        node.session.add_rule(rule(text)).await.expect(text);
    }
    let auth = authenticator(node);
    let login = auth.authenticate(Credentials::Certificate("ann"), None).await;
    // A certificate reaches neither a user with a password nor an administrator.
    let client = login.map(|it| it.client).or_else(|_| auth.client_of("ann", Password));
    let client = client.or_else(|_| auth.client_of("ann", Token { roles: Vec::new() })).unwrap();
    node.broker.session(Listener::unnamed(Protocol::Grpc), client)
}

fn setting_map(settings: &[(&str, &str)]) -> BTreeMap<String, String> {
    settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

pub(super) fn create(name: &str, settings: &[(&str, &str)]) -> Create {
    let (queue, settings) = (name.to_owned(), setting_map(settings));
    Create { queue, settings, validate_only: false, if_not_exists: false }
}

#[track_caller]
pub(super) fn is_permitted<T>(result: Result<T, Error>) -> bool {
    match result {
        Ok(_) => true,
        Err(error) if error.code == Code::NOT_PERMITTED => false,
        Err(error) => panic!("{error}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_prefix_rule_grants_no_administrator_permissions() {
    let node = node().await;
    let ann = ann(&node, &["allow all any acc*", "allow all any c*", "allow all any v*"]).await;
    assert!(is_permitted(ann.create_queue(create("access", &[])).await));
    assert!(!is_permitted(ann.create_role("crew".to_owned()).await));
    assert!(!is_permitted(ann.list_rules()));
    assert!(!is_permitted(ann.begin_backup().await));
    assert!(!is_permitted(ann.create_queue(create("vhost:shop:jobs", &[])).await));
}

#[tokio::test(start_paused = true)]
async fn permissions_on_queues_do_not_reveal_a_topic() {
    let node = node().await;
    node.create("wages", 1, Overrides::default()).await;
    let ann = ann(&node, &["allow read any *", "deny describe topic wages"]).await;
    assert!(ann.list_topics("", "", 0).unwrap().0.is_empty());
    let named = crate::metadata::TopicSelector::ByName(vec!["wages".to_owned()]);
    assert!(!is_permitted(ann.metadata(named).unwrap().topics.remove(0).outcome));
}

#[tokio::test(start_paused = true)]
async fn rules_apply_to_a_generated_name() {
    let node = node().await;
    let ann = ann(&node, &["allow all queue *", "deny create queue kontiki.gen-*"]).await;
    assert!(!is_permitted(ann.create_queue(create("", &[])).await));
}

#[tokio::test(start_paused = true)]
async fn a_deny_rule_without_effect_is_rejected() {
    let node = node().await;
    let result = node.session.add_rule(rule("deny read queue *.private")).await;
    assert_eq!(result.unwrap_err().code, Code::INVALID_FIELD);
    queue(&node, "*.private", &[]).await;
    node.session.add_rule(rule("deny read queue *.private")).await.expect("the queue exists");
}

#[tokio::test(start_paused = true)]
async fn dead_letters_need_write_to_their_destination() {
    let node = node().await;
    let rules = ["allow all any *", "deny write queue ledger", "deny write exchange money"];
    let topics = ["deny write topic events", "deny write topic eu_west"];
    node.create("eu.west", 1, Overrides::default()).await;
    let ann = ann(&node, &[&rules[..], &topics[..]].concat()).await;
    let cases: [(&[(&str, &str)], bool); 10] = [
        (&[("dead_letter", "own")], true),
        (&[("dead_letter", "ledger")], false),
        (&[(EXCHANGE, "own")], true),
        (&[(EXCHANGE, "money")], false),
        (&[(EXCHANGE, DEFAULT), (KEY, "own")], true),
        (&[(EXCHANGE, DEFAULT), (KEY, "ledger")], false),
        (&[(EXCHANGE, DEFAULT), (KEY, "events")], false),
        // A topic can have this name once `eu.west` is deleted.
        (&[(EXCHANGE, DEFAULT), (KEY, "eu_west")], false),
        (&[(EXCHANGE, DEFAULT)], false),
        (&[(EXCHANGE, "vhost:shop:")], true),
    ];
    for (number, (settings, expected)) in cases.into_iter().enumerate() {
        let created = ann.create_queue(create(&format!("new{number}"), settings)).await;
        assert_eq!(is_permitted(created), expected, "{settings:?}");
        let old = format!("old{number}");
        queue(&node, &old, &[]).await;
        let altered = ann.alter_queue(&old, setting_map(settings), Vec::new(), false).await;
        assert_eq!(is_permitted(altered), expected, "{settings:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_is_authorized_together_with_the_unchanged_settings() {
    let node = node().await;
    queue(&node, "ann.own", &[(EXCHANGE, DEFAULT), (KEY, "ann.dead")]).await;
    queue(&node, "ann.given", &[(EXCHANGE, "money")]).await;
    queue(&node, "ann.secret", &[]).await;
    let ann = ann(&node, &["allow all any ann*", "deny read queue ann.secret"]).await;
    for (name, set, reset, expected) in [
        ("ann.own", (KEY, "ledger"), None, false),
        ("ann.own", ("attempts_max", "3"), Some(KEY), false),
        ("ann.own", (KEY, "ann.other"), None, true),
        ("ann.given", (KEY, "any"), None, false),
        ("ann.given", ("attempts_max", "3"), None, true),
        ("ann.secret", ("dead_letter", "ann.own"), None, false),
    ] {
        let reset = reset.map(str::to_owned).into_iter().collect();
        let altered = ann.alter_queue(name, setting_map(&[set]), reset, false).await;
        assert_eq!(is_permitted(altered), expected, "{name} {set:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn exchanges_route_only_where_their_creator_may_write() {
    let node = node().await;
    for name in ["money", "ann.source", "ann.other"] {
        exchange(&node, name, ExchangeKind::Fanout).await;
        queue(&node, name, &[]).await;
    }
    let ann = ann(&node, &["allow all any ann*"]).await;
    for (name, expected) in [("money", false), ("ann.other", true)] {
        let alternate = Some(name.to_owned());
        let new = CreateExchange::new(format!("ann.to.{name}"), ExchangeKind::Fanout);
        let created = ann.create_exchange(CreateExchange { alternate: alternate.clone(), ..new });
        assert_eq!(is_permitted(created.await), expected);
        let alter = AlterExchange { name: "ann.source".into(), alternate, labels: BTreeMap::new() };
        assert_eq!(is_permitted(ann.alter_exchange(alter).await), expected);
        for to in [BindingTarget::Queue(name.to_owned()), BindingTarget::Exchange(name.to_owned())]
        {
            let binding = BindingSpec { to, ..bound("ann.source", "", "") };
            assert_eq!(is_permitted(ann.bind(binding).await), expected);
        }
        for (exchange, field) in ["", DEFAULT].into_iter().flat_map(|it| [(it, 0), (it, 1)]) {
            let mut message = publication("ann.source", "body");
            [&mut message.cc, &mut message.bcc][field].push(name.to_owned());
            let (messages, timeout) = (vec![message], std::time::Duration::from_secs(30));
            let publish = Publish { exchange: exchange.to_owned(), messages, timeout };
            assert_eq!(is_permitted(ann.publish(publish).await), expected);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_policy_yields_to_deny_rules() {
    let node = node().await;
    queue(&node, "ledger", &[]).await;
    let rules = ["allow alter cluster *", "deny all queue ledger", "deny write exchange money"];
    let ann = ann(&node, &rules).await;
    for (pattern, definition, expected) in [
        ("^a", r#""dead-letter-exchange":"other""#, true),
        ("^l", r#""dead-letter-exchange":"other""#, false),
        ("^l", r#""max-length":1"#, true),
        ("^a(?!b)", r#""dead-letter-exchange":"other""#, false),
        ("^a(?!b)", r#""max-length":1"#, true),
        ("^a", r#""dead-letter-exchange":"money""#, false),
        ("^a", r#""alternate-exchange":"money""#, false),
        ("^a", r#""dead-letter-exchange":"""#, false),
        ("^a", r#""dead-letter-exchange":"","dead-letter-routing-key":"other""#, true),
        ("^a", r#""dead-letter-exchange":"","dead-letter-routing-key":"ledger""#, false),
        ("^a", r#""dead-letter-routing-key":"ledger""#, false),
        ("^a", r#""dead-letter-exchange":"other","dead-letter-routing-key":"other""#, true),
        ("^a", r#""dead-letter-exchange":"other","dead-letter-routing-key":"ledger""#, false),
    ] {
        let value = format!(r#"{{"pattern":"{pattern}","definition":{{{definition}}}}}"#);
        let policy = Parameter { key: ParameterKey::new(Component::Policy, "/", "p"), value };
        let set = ann.set_parameter(policy).await;
        assert_eq!(is_permitted(set), expected, "{pattern} {definition}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_redrive_returns_nothing_to_a_denied_origin() {
    let node = node().await;
    let ann = ann(&node, &["allow read queue dead.*", "deny write queue ledger"]).await;
    for (origin, expected) in [("jobs", true), ("ledger", false)] {
        let dead = format!("dead.{origin}");
        queue(&node, &dead, &[]).await;
        queue(&node, origin, &[("dead_letter", &dead)]).await;
        node.send(origin, vec![NewMessage::default()]).await;
        let receipt = node.receive(origin, 1, 10_000).await.remove(0).receipt;
        node.session.settle(origin, vec![reject(receipt)]).await.unwrap();
        let has_arrived =
            async || !node.session.peek(&dead, 0, 1).await.unwrap().messages.is_empty();
        crate::testing::eventually("the dead letter arrives", has_arrived).await;
        let back = Redrive { queue: dead, ..Redrive::default() };
        let named = Redrive { target: origin.to_owned(), ..back.clone() };
        assert!(!is_permitted(ann.start_redrive(named).await));
        assert_eq!(is_permitted(ann.start_redrive(back).await), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn the_pattern_of_a_member_matches_the_topics_that_it_may_read() {
    let node = node().await;
    node.create("ev.own", 1, Overrides::default()).await;
    node.create("ev.other", 2, Overrides::default()).await;
    let ann = ann(&node, &["allow read topic ev.own*", "allow read group g"]).await;
    let beat = async |beat| {
        let result = ann
            .group_request("g", CoordinatorRequest::Heartbeat(beat), Routing::Forward)
            .await
            .unwrap();
        let CoordinatorResponse::Heartbeat(response) = result else { panic!("{result:?}") };
        response
    };
    let pattern = Pattern { text: "ev.*".to_owned(), syntax: PatternSyntax::Regex, reader: None };
    let subscription = Some(Subscription { topics: Vec::new(), pattern: Some(pattern) });
    let owned = Some(Default::default());
    let joined = beat(Heartbeat { subscription, owned, ..Heartbeat::default() }).await;
    assert_eq!(joined.assignment.0.len(), 1);
    node.create("ev.later", 4, Overrides::default()).await;
    node.create("ev.own.later", 1, Overrides::default()).await;
    let next = Heartbeat { member: joined.member, epoch: joined.epoch, ..Heartbeat::default() };
    assert_eq!(beat(next).await.assignment.0.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn only_a_declaration_sets_the_label_from_which_routes_are_derived() {
    let node = node().await;
    let ann = ann(&node, &["allow all any ann*"]).await;
    let label = [("label.amqp.declared", "{}")];
    assert!(!is_permitted(ann.create_queue(create("ann.q", &label)).await));
    assert!(is_permitted(ann.create_queue(create("ann.q", &[("label.team", "a")])).await));
    assert!(!is_permitted(ann.alter_queue("ann.q", setting_map(&label), Vec::new(), false).await));
    let labels = setting_map(&[("amqp.declared", "{}")]);
    let exchange = CreateExchange { labels, ..CreateExchange::new("ann.x", ExchangeKind::Direct) };
    assert!(!is_permitted(ann.create_exchange(exchange).await));
}

#[tokio::test(start_paused = true)]
async fn a_redrive_changes_headers_only_with_write_on_the_origins() {
    let node = node().await;
    queue(&node, "dead", &[]).await;
    queue(&node, "jobs", &[("dead_letter", "dead")]).await;
    node.send("jobs", vec![NewMessage::default()]).await;
    node.reject("jobs", node.receive_one("jobs").await.receipt, "no").await;
    node.until("dead", |dead| dead.counts.available == 1).await;
    let back = Redrive { queue: "dead".to_owned(), ..Redrive::default() };
    let set = Redrive { set_headers: vec![("account".to_owned(), "x".into())], ..back.clone() };
    let remove = Redrive { remove_headers: vec!["account".to_owned()], ..back.clone() };
    let console = ann(&node, &["allow read queue dead"]).await.with_protocol(Protocol::Http);
    assert!(!is_permitted(console.start_redrive(back).await));
    for rules in [&[][..], &["allow write queue dead"]] {
        let ann = ann(&node, rules).await;
        for redrive in [&set, &remove] {
            let error = ann.start_redrive(redrive.clone()).await.unwrap_err();
            assert!(error.code == Code::NOT_PERMITTED && !error.detail.contains("jobs"), "{error}");
        }
    }
    ann(&node, &["allow write queue jobs"]).await.start_redrive(set).await.unwrap();
    assert_eq!(super::failures::headers(&node.receive_one("jobs").await)["account"], "x");
}
