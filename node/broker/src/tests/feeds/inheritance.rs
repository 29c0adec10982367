//! A feed and its queues inherit the deny rules of its topics.

use kontiki_access::{Acl, AclOperation, Credentials, Kind, Question, Right, Rule};

use super::*;
use crate::exchanges::{BindingQuery, ExchangeKind};
use crate::queues::Receive;
use crate::tests::exchanges::{bind, exchange};
use crate::tests::logins::authenticator;
use crate::tests::routes::{ann, is_permitted, rule};
use crate::{Code, Listener, Protocol};

#[tokio::test(start_paused = true)]
async fn a_denied_topic_cannot_be_read_through_a_feed_or_its_dead_letters() {
    for pattern in ["t", "*"] {
        let node = node_with_queue(&[("dead_letter", "parked")]).await;
        exchange(&node, "failed", ExchangeKind::Fanout).await;
        node.create_queue("parked", &[("dead_letter_exchange", "failed")]).await;
        node.create_queue("archive", &[("dead_letter", "q")]).await;
        node.create_queue("other", &[("dead_letter", "parked")]).await;
        bind(&node, "failed", "archive", "").await;
        node.session.create_feed(pattern_feed(pattern)).await.unwrap();
        let (name, password) = ("ann".to_owned(), "correct horse".to_owned());
        let new = kontiki_access::NewUser { name, password, ..Default::default() };
        node.session.create_user(new).await.unwrap();
        let consumer = ann(&node, &["allow all any *", "deny write topic t"]).await;
        assert!(Right::ALL.iter().all(|it| consumer.client().allowed(*it, Kind::Queue, "q")));

        let denied = ann(&node, &["deny read topic t"]).await;
        for queue in ["q", "parked", "archive"] {
            assert!(!is_permitted(denied.peek(queue, 0, 1).await), "{queue}");
            assert!(!is_permitted(denied.purge_queue(queue).await), "{queue}");
            assert!(is_permitted(denied.describe_queue(queue).await), "{queue}");
            let (right, kind) = (Right::Read, Kind::Queue);
            let question = Question { user: "ann", login: None, right, kind, name: queue };
            let reason = authenticator(&node).explain(&question).reason;
            assert!(reason.starts_with("a feed passes on"), "{reason}");
            assert!(reason.ends_with(": deny ann read topic t"), "{reason}");
        }
        assert!(is_permitted(denied.peek("other", 0, 1).await));
        assert!(!is_permitted(denied.delete_exchange("failed", false).await));
        let (mut bindings, _) = denied.list_bindings(&BindingQuery::default()).unwrap();
        assert!(!is_permitted(denied.unbind(bindings.remove(0).spec).await));
        assert!(!is_permitted(denied.delete_subscription("f").await));

        let listed = ann(&node, &["deny all topic t"]).await.queue_infos("", "", 0).unwrap();
        assert_eq!(listed.iter().map(|it| it.name.as_str()).collect::<Vec<_>>(), ["other"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_feed_ends_the_receive_of_a_denied_consumer() {
    let node = node_with_queue(&[]).await;
    ann(&node, &["allow read any *", "deny read topic t"]).await;
    produce(&node, "t", 0..1).await;
    let auth = authenticator(&node);
    let client = auth.authenticate(Credentials::Certificate("ann"), None).await.unwrap().client;
    tokio::spawn(async move { auth.run().await });
    let session = node.broker.session(Listener::unnamed(Protocol::Grpc), client);
    let receive = Receive { queue: "q".to_owned(), max: 1, wait_ms: 20_000, ..Receive::default() };
    let (received, created) = tokio::join!(
        Box::pin(session.receive(receive)),
        node.session.create_topic_feed(topic_feed())
    );
    created.unwrap();
    assert_eq!(received.unwrap_err().code, Code::PERMISSIONS_CHANGED);
}

#[tokio::test(start_paused = true)]
async fn the_owner_of_a_feed_keeps_its_queue_when_a_denied_topic_matches() {
    let node = node_with_queue(&[]).await;
    let owner = ann(&node, &["allow all any *", "deny all topic wages"]).await;
    owner.create_feed(pattern_feed("*")).await.unwrap();
    node.create("wages", 1, Overrides::default()).await;
    let owner = ann(&node, &[]).await;
    assert!(is_permitted(owner.peek("q", 0, 1).await));
    let (_, partitions) = owner.describe_feed("f").await.unwrap();
    assert_eq!(partitions.iter().map(|it| it.topic.as_str()).collect::<Vec<_>>(), ["t"]);
}

#[tokio::test(start_paused = true)]
async fn a_new_owner_does_not_get_the_denied_records_that_were_copied() {
    let node = node_with_queue(&[]).await;
    node.session.create_feed(pattern_feed("*")).await.unwrap();
    let new = kontiki_access::NewUser { name: "ann".into(), ..Default::default() };
    node.session.create_user(new).await.unwrap();
    ann(&node, &["allow read any *", "deny read topic t"]).await;
    let owner = crate::feeds::NewOwner::User("ann".into());
    let error = node.session.set_feed_owner("f", owner).await.unwrap_err();
    assert!(error.detail.contains("topic \"t\""), "{error}");
    assert!(!is_permitted(ann(&node, &[]).await.peek("q", 0, 1).await));
}

#[tokio::test(start_paused = true)]
async fn a_kafka_acl_is_inherited_like_a_rule() {
    let node = node_with_feed(&[]).await;
    let Rule { subject, names, allow, .. } = rule("deny read topic t");
    let acl = Acl { kind: Kind::Topic, names, subject, operation: AclOperation::Read, allow };
    node.session.create_acls(&[acl]).await.unwrap().remove(0).unwrap();
    assert!(!is_permitted(ann(&node, &["allow read any *"]).await.peek("q", 0, 1).await));
}

#[tokio::test(start_paused = true)]
async fn a_feed_is_not_deleted_while_its_queues_depend_on_it_for_a_denial() {
    let node = node_with_feed(&[("dead_letter", "parked")]).await;
    node.create_queue("parked", &[]).await;
    ann(&node, &["allow read any *", "deny read topic t"]).await;
    let refusal = async || node.session.delete_subscription("f").await.unwrap_err().detail;
    assert!(refusal().await.contains(r#"["parked", "q"]"#));
    ann(&node, &["deny read queue q"]).await;
    assert!(refusal().await.contains(r#"["parked"]"#));
    node.session.delete_queue("parked").await.unwrap();
    node.session.delete_subscription("f").await.unwrap();
    assert!(!is_permitted(ann(&node, &[]).await.peek("q", 0, 1).await));
}
