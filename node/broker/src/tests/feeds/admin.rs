//! Creating, listing and deleting feeds, and their permissions.

use kontiki_access::{LoginKind, NewUser, Rule, RuleSubject, UserChange};
use kontiki_state::filter::{FilterText, Language};
use kontiki_state::partition::PositionKey;
use kontiki_state::partition::transaction::AdvancePosition;
use kontiki_storage::id::{PartitionId, ShardId, SubscriptionId, TopicId};

use super::*;
use crate::diagnosis::Query;
use crate::feeds::{FeedFilter, NewOwner, TextMatch};
use crate::subscriptions::{SubscribeParams, candidate_topics, compile_pattern, matching_topics};
use crate::tests::logins::authenticator;
use crate::tests::routes::{ann, rule};
use crate::transactions::unit::{Unit, UnitWrite};
use crate::{Code, Kind, Listener, Protocol};

#[tokio::test(start_paused = true)]
async fn invalid_feeds_are_refused() {
    let node = node_with_feed(&[]).await;
    let other = || NewFeed { name: "g".to_owned(), ..topic_feed() };
    let stream = TextMatch { regex: "(".to_owned(), ..TextMatch::default() };
    for (feed, kind) in [
        (topic_feed(), Kind::Exists),
        (NewFeed { queue: "missing".to_owned(), ..other() }, Kind::NotFound),
        (NewFeed { queue: "t".to_owned(), ..other() }, Kind::Invalid),
        (NewFeed { topic: "q".to_owned(), ..other() }, Kind::Invalid),
        (NewFeed { topic: String::new(), ..other() }, Kind::Invalid),
        (
            NewFeed { events: EventFilter { stream, ..Default::default() }, ..other() },
            Kind::Invalid,
        ),
    ] {
        let error = node.session.create_topic_feed(feed).await.unwrap_err();
        assert_eq!(error.kind, kind, "{error}");
    }
    assert_eq!(node.session.list_feeds("").await.unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn if_not_exists_compares_the_queue() {
    let node = node_with_queue(&[]).await;
    node.create_queue("other", &[]).await;
    let mut feed = pattern_feed("t");
    feed.subscription.if_not_exists = true;
    node.session.create_feed(feed.clone()).await.unwrap();
    node.session.create_feed(feed.clone()).await.unwrap();
    let plain = node.session.create_subscription(feed.subscription.clone()).await;
    let other = node.session.create_feed(CreateFeed { queue: "other".to_owned(), ..feed }).await;
    assert_eq!([plain, other].map(|it| it.unwrap_err().kind), [Kind::Exists; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_feed_is_listed_like_a_subscription_but_has_no_consumer() {
    let node = node_with_feed(&[]).await;
    node.create_subscription("f-plain", "t").await;
    node.session.set_feed_label("f", "settings".to_owned()).await.unwrap();
    let feeds = node.session.list_feeds("f").await.unwrap();
    assert_eq!(feeds.iter().map(|it| it.label.as_str()).collect::<Vec<_>>(), ["settings"]);
    assert_eq!(node.session.describe_feed("f-plain").await.unwrap_err().kind, Kind::Invalid);
    produce(&node, "t", 0..2).await;
    wait_for(&node, |it| it.offset == 2).await;
    let page = node.session.list_subscriptions("", "", 0, true).await.unwrap();
    assert_eq!(page.durable[0].lag[0].outcome, Ok((2, 2)));
    let subscribe = SubscribeParams { name: "f".to_owned(), takeover: true, ..Default::default() };
    let error = node.session.subscribe(subscribe).await.err().unwrap();
    assert!(error.detail.contains(r#"from queue "q""#), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_new_filter_applies_to_the_next_record_and_repeats_none() {
    let node = node_with_queue(&[]).await;
    node.session.create_feed(pattern_feed("t")).await.unwrap();
    produce(&node, "t", 0..3).await;
    assert_eq!(take_bodies(&node, 3).await, texts(0..3));
    let set = async |text: &str| {
        let filter = Some(FilterText { language: Language::Cel, text: text.to_owned() });
        let change = FeedFilter { name: "f".to_owned(), filter, ..FeedFilter::default() };
        node.session.set_feed_filter(change).await
    };
    assert_eq!(set("body >").await.unwrap_err().kind, Kind::Invalid);
    set("body != 3").await.unwrap();
    produce(&node, "t", 3..6).await;
    assert_eq!(take_bodies(&node, 2).await, texts(4..6));
    assert_nothing_follows(&node).await;
}

#[tokio::test(start_paused = true)]
async fn creating_a_feed_needs_permissions_on_the_subscription_the_topic_and_the_queue() {
    let all = ["allow create subscription f", "allow read topic t", "allow write queue q"];
    for missing in all {
        let node = node_with_queue(&[]).await;
        let others: Vec<&str> = all.into_iter().filter(|it| *it != missing).collect();
        let session = ann(&node, &others).await;
        for result in [
            session.create_topic_feed(topic_feed()).await,
            session.create_feed(pattern_feed("t")).await,
            session.create_feed(pattern_feed("*")).await,
        ] {
            assert_eq!(result.unwrap_err().code, Code::NOT_PERMITTED, "{missing}");
        }
        ann(&node, &[missing]).await.create_topic_feed(topic_feed()).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn no_feed_reads_through_a_role_that_only_a_token_claims() {
    let node = node_with_queue(&[]).await;
    node.session.create_role("staff".into()).await.unwrap();
    for text in ["allow create subscription f", "allow read topic t", "allow write queue q"] {
        let subject = RuleSubject::Role("staff".into());
        node.session.add_rule(Rule { subject, ..rule(text) }).await.unwrap();
    }
    let with_role = |role: &str| {
        let token = LoginKind::Token { roles: vec![role.to_owned()] };
        let client = authenticator(&node).client_of("ann", token).unwrap();
        node.broker.session(Listener::unnamed(Protocol::Grpc), client)
    };
    for pattern in ["t", "*"] {
        let error = with_role("staff").create_feed(pattern_feed(pattern)).await.unwrap_err();
        assert_eq!(error.code, Code::NOT_PERMITTED);
        assert!(error.detail.contains("grant `read` on its topics to the user"), "{error}");
    }
    with_role("administrator").create_feed(pattern_feed("t")).await.unwrap();
    let repeated = with_role("staff").create_feed(pattern_feed("t")).await;
    assert!(repeated.err().is_none_or(|it| it.kind == Kind::Exists));
    node.session.delete_subscription("f").await.unwrap();

    node.session.add_rule(rule("allow read topic t")).await.unwrap();
    with_role("staff").create_feed(pattern_feed("t")).await.unwrap();
    produce(&node, "t", 0..1).await;
    assert_eq!(take_bodies(&node, 1).await, ["0"]);
}

#[tokio::test(start_paused = true)]
async fn a_later_topic_is_copied_only_once_the_creator_may_read_it() {
    let node = node_with_queue(&[]).await;
    let rules = ["allow create subscription f", "allow read topic t", "allow write queue q"];
    ann(&node, &rules).await.create_feed(pattern_feed("*")).await.unwrap();
    node.create("wages", 1, Overrides::default()).await;
    produce(&node, "wages", 1..2).await;
    produce(&node, "t", 0..1).await;
    assert_eq!(take_bodies(&node, 1).await, ["0"]);
    wait_for(&node, |it| it.topic == "wages" && it.error.contains("may not read")).await;
    assert_nothing_follows(&node).await;
    node.session.add_rule(rule("allow read topic wages")).await.unwrap();
    assert_eq!(take_bodies(&node, 1).await, ["1"]);
}

/// Returns the texts of the findings about the feed.
async fn findings(node: &TestNode) -> Vec<String> {
    // The statistics are sampled.
    tokio::time::sleep(Duration::from_secs(30)).await;
    let query = Query { name: "f", ..Query::default() };
    let all = Box::pin(node.session.diagnose(&query)).await.unwrap().findings;
    all.iter().map(|it| it.symptom.text()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_feed_pauses_when_its_creator_is_demoted_or_deleted() {
    for (role, pattern) in [("reader", "t"), ("reader", "*"), ("administrator", "t")] {
        let node = node_with_queue(&[]).await;
        let user = |name: &str, role: &str| NewUser {
            name: name.to_owned(),
            password: "correct horse".to_owned(),
            roles: vec![role.to_owned()],
            quota: None,
        };
        let set_roles = |roles| UserChange {
            name: "ann".to_owned(),
            roles: Some(roles),
            ..UserChange::default()
        };
        node.session.create_user(user("root", "administrator")).await.unwrap();
        node.session.create_user(user("ann", role)).await.unwrap();
        let rules = ["allow create subscription f", "allow write queue q"];
        ann(&node, &rules).await.create_feed(pattern_feed(pattern)).await.unwrap();

        node.session.alter_user(set_roles(Vec::new())).await.unwrap();
        assert!(findings(&node).await[0].contains(r#"its owner "ann" may not read"#));
        produce(&node, "t", 0..1).await;
        wait_for(&node, |it| it.error.contains("may not read")).await;
        assert_nothing_follows(&node).await;
        node.session.alter_user(set_roles(vec![role.to_owned()])).await.unwrap();
        assert_eq!(take_bodies(&node, 1).await, ["0"]);

        // A new user of the same name does not take over the feed.
        node.session.delete_user("ann".to_owned()).await.unwrap();
        node.session.create_user(user("ann", role)).await.unwrap();
        produce(&node, "t", 1..2).await;
        wait_for(&node, |it| it.error.contains("is deleted")).await;
        assert_nothing_follows(&node).await;
        assert_eq!(node.session.paused_feeds_of("ann"), ["f"]);

        let owner = |user: &str| NewOwner::User(user.to_owned());
        assert_eq!(
            node.session.set_feed_owner("f", owner("x")).await.unwrap_err().kind,
            Kind::Invalid
        );
        let taken = ann(&node, &["allow alter subscription f"])
            .await
            .set_feed_owner("f", owner("ann"))
            .await;
        assert_eq!(taken.is_ok(), role == "administrator");
        node.session.set_feed_owner("f", owner("root")).await.unwrap();
        assert_eq!(take_bodies(&node, 1).await, ["1"]);
        assert_eq!(findings(&node).await, [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_cannot_see_other_feeds_or_advance_a_position() {
    let node = node_with_feed(&[]).await;
    assert_eq!(ann(&node, &[]).await.list_feeds("").await, Ok(Vec::new()));
    let key = PositionKey { partition: PartitionId(1), subscription: SubscriptionId(1) };
    let advance = AdvancePosition { key, expected: None, offset: 1, skipped: None };
    let writes = vec![UnitWrite::Position { shard: ShardId(1), advance }];
    let error = node.session.commit_unit(Unit { writes, ..Unit::default() }).await.unwrap_err();
    assert_eq!(error.kind, Kind::Denied);
}

#[tokio::test(start_paused = true)]
async fn a_feed_examines_the_same_topics_among_ten_times_as_many() {
    let (node, mut created) = (node().await, 0);
    for name in ["shop", "shop.eu", "shop.eu.paid"] {
        node.create(name, 1, Overrides::default()).await;
    }
    for others in [3, 30] {
        while created < others {
            node.create(&format!("team{created}.orders"), 1, Overrides::default()).await;
            created += 1;
        }
        for (text, expected) in [("shop.eu", (1, 1)), ("shop.*", (3, 1)), ("shop.#", (3, 3))] {
            let pattern = compile_pattern(text, PatternSyntax::Amqp).unwrap();
            let counts = node.broker.node().catalog.read(|catalog| {
                let examined = candidate_topics(catalog, &pattern, TopicId(0));
                (examined.len(), matching_topics(catalog, &pattern, TopicId(0)).len())
            });
            assert_eq!(counts, expected, "{text} with {others} other topics");
        }
    }
    let pattern = compile_pattern("*.orders", PatternSyntax::Amqp).unwrap();
    let catalog = &node.broker.node().catalog;
    assert_eq!(catalog.read(|it| matching_topics(it, &pattern, TopicId(0)).len()), 30);
}
