//! Tests of signatures, access rules and queue policies, with access control enabled.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use kontiki_broker::access::{self, Kind, ResourceNames, Right, Rights, Rule, RuleSubject};
use kontiki_broker::exchanges::{Publication, Publish};
use kontiki_broker::queues::{Create, Receive};
use kontiki_broker::testing::{self, Disk};
use kontiki_broker::{BrokerConfig, Listener, Protocol};
use kontiki_state::catalog::access::{ADMINISTRATOR, WRITER};
use percent_encoding::utf8_percent_encode;
use serde_json::{Value, json};

use super::node::{HttpResponse, TestNode, now_ms, post, wait_until};
use super::sns::TOPIC;
use crate::names::RESERVED;
use crate::signature::Signature;
use crate::{Auth, Options};

const OK: &str = "200 OK";
const DENIED: &str = "403 AccessDenied";

#[derive(Clone)]
struct User<'a> {
    node: &'a TestNode,
    key: String,
    secret: String,
}

/// Starts a node with access control, which `auth = "off"` must not bypass.
async fn start() -> TestNode {
    let access = access::Options { enabled: true, ..access::Options::default() };
    TestNode::start_with(Options { auth: Auth::Off, ..Options::default() }, access).await
}

impl<'a> User<'a> {
    async fn new(node: &'a TestNode, name: &str, roles: &[&str]) -> Self {
        node.create_user(name, "", roles).await;
        let (key, secret) = node.broker.authenticator().create_key(name.into()).await.unwrap();
        Self { node, key, secret }
    }

    async fn call(&self, action: &str, parameters: Value) -> String {
        self.call_at(self.node.session().wall_ms(), action, parameters).await
    }

    async fn call_at(&self, signed_ms: i64, action: &str, parameters: Value) -> String {
        self.response(signed_ms, action, parameters).await.outcome()
    }

    async fn response(&self, signed_ms: i64, action: &str, parameters: Value) -> HttpResponse {
        let now = chrono::DateTime::from_timestamp_millis(signed_ms).unwrap();
        let (time, body) = (now.format("%Y%m%dT%H%M%SZ").to_string(), parameters.to_string());
        let unsigned = format!(
            "AWS4-HMAC-SHA256 Credential={}/{}/eu-west-1/sqs/aws4_request, \
             SignedHeaders=host;x-amz-target, Signature=",
            self.key,
            &time[..8]
        );
        let request = http::Request::post("/jobs")
            .header("host", "node")
            .header("x-amz-target", format!("AmazonSQS.{action}"))
            .header("x-amz-date", &time)
            .header("authorization", &unsigned);
        let head = request.body(()).unwrap().into_parts().0;
        let hex_value =
            Signature::from_request(&head).unwrap().expected(&head, body.as_bytes(), &self.secret);
        let head = post(action, body.len());
        let head = format!("{head}\r\nx-amz-date: {time}\r\nauthorization: {unsigned}{hex_value}");
        self.node.raw(&head, &body).await
    }

    /// Calls an SNS action on the topic `news`.
    async fn sns(&self, action: &str, parameters: &[(&str, &str)]) -> String {
        self.sns_response(action, parameters).await.outcome()
    }

    async fn sns_response(&self, action: &str, parameters: &[(&str, &str)]) -> HttpResponse {
        let now = chrono::DateTime::from_timestamp_millis(self.node.session().wall_ms()).unwrap();
        let time = now.format("%Y%m%dT%H%M%SZ").to_string();
        let mut body = format!("Action={action}&TopicArn={TOPIC}:news");
        for (name, value) in parameters {
            body += &format!("&{name}={}", utf8_percent_encode(value, RESERVED));
        }
        let unsigned = format!(
            "AWS4-HMAC-SHA256 Credential={}/{}/eu-west-1/sns/aws4_request, SignedHeaders=host, \
             Signature=",
            self.key,
            &time[..8]
        );
        let request = http::Request::post("/").header("host", "node").header("x-amz-date", &time);
        let head = request.header("authorization", &unsigned).body(()).unwrap().into_parts().0;
        let hex_value =
            Signature::from_request(&head).unwrap().expected(&head, body.as_bytes(), &self.secret);
        let head = format!(
            "POST / HTTP/1.1\r\ncontent-length: {}\r\nx-amz-date: {time}\r\n\
             authorization: {unsigned}{hex_value}",
            body.len()
        );
        self.node.raw(&head, &body).await
    }

    async fn set_topic_policy(&self, statement: Value) {
        let policy = json!({"Statement": statement}).to_string();
        let set = [("AttributeName", "Policy"), ("AttributeValue", policy.as_str())];
        assert_eq!(self.sns("SetTopicAttributes", &set).await, OK);
    }

    async fn send(&self) -> String {
        self.call("SendMessage", json!({"MessageBody": "a"})).await
    }

    async fn set_policy(&self, effect: &str, identity: &str, action: &str) {
        let principal = json!({"AWS": format!("arn:aws:iam::000000000000:{identity}")});
        let policy =
            json!({"Statement": {"Effect": effect, "Principal": principal, "Action": action}});
        let set = json!({"Attributes": {"Policy": policy.to_string()}});
        assert_eq!(self.call("SetQueueAttributes", set).await, OK);
    }
}

#[tokio::test]
async fn requests_need_a_valid_signature_from_an_existing_key() {
    let node = start().await;
    let root = User::new(&node, "root", &[ADMINISTRATOR]).await;
    assert_eq!(node.call("ListQueues", "").await.outcome(), "403 MissingAuthenticationToken");
    assert_eq!(root.call("ListQueues", json!({})).await, OK);
    let wrong_secret = User { secret: "guess".to_owned(), ..root.clone() };
    assert_eq!(wrong_secret.send().await, "403 SignatureDoesNotMatch");
    node.broker.authenticator().delete_key("root".to_owned(), root.key.clone()).await.unwrap();
    assert_eq!(root.send().await, "403 InvalidClientTokenId");
}

#[tokio::test]
async fn a_policy_allows_single_actions_but_cannot_override_a_deny_rule() {
    let node = start().await;
    let root = User::new(&node, "root", &[ADMINISTRATOR]).await;
    let (ann, bob) = (User::new(&node, "ann", &[]).await, User::new(&node, "bob", &[]).await);
    assert_eq!(ann.send().await, DENIED, "the error must not reveal that the queue is missing");
    assert_eq!(root.call("CreateQueue", json!({"QueueName": "jobs"})).await, OK);
    root.set_policy("Allow", "user/ann", "sqs:SendMessage").await;
    assert_eq!([ann.send().await, bob.send().await], [OK, DENIED]);
    for action in ["ReceiveMessage", "ListQueueTags", "GetQueueUrl", "CreateQueue", "DeleteQueue"] {
        assert_eq!(ann.call(action, json!({"QueueName": "jobs"})).await, DENIED, "{action}");
    }
    let rule = Rule {
        subject: RuleSubject::User("ann".to_owned()),
        allow: false,
        rights: Rights::of(&[Right::Write]),
        kind: Some(Kind::Queue),
        names: ResourceNames::Prefix(String::new()),
    };
    node.broker.authenticator().add_rule(rule).await.unwrap();
    wait_until(async || ann.send().await == DENIED).await;
}

#[tokio::test]
async fn a_deny_policy_overrides_rules_and_an_administrator_can_fix_it() {
    let node = start().await;
    let root = User::new(&node, "root", &[ADMINISTRATOR]).await;
    let ann = User::new(&node, "ann", &[WRITER]).await;
    assert_eq!(root.call("CreateQueue", json!({"QueueName": "jobs"})).await, OK);
    root.set_policy("Deny", "root", "sqs:*").await;
    assert_eq!([ann.send().await, root.send().await], [DENIED, DENIED]);
    root.set_policy("Deny", "user/bob", "sqs:*").await;
    assert_eq!(ann.send().await, OK);
    let broken = [("label.sqs.Policy".to_owned(), "{".to_owned())];
    node.session().alter_queue("jobs", broken.into(), Vec::new(), false).await.unwrap();
    assert_eq!(ann.send().await, DENIED);
}

#[tokio::test]
async fn a_topic_policy_grants_and_denies_single_actions() {
    const REFUSED: &str = "403 AuthorizationError";
    let node = start().await;
    let root = User::new(&node, "root", &[ADMINISTRATOR]).await;
    let ann = User::new(&node, "ann", &[]).await;
    let message = [("Message", "a")];
    assert_eq!(root.sns("CreateTopic", &[("Name", "news")]).await, OK);
    assert_eq!(ann.sns("Publish", &message).await, REFUSED);
    let principal = json!({"AWS": "arn:aws:iam::000000000000:user/ann"});
    root.set_topic_policy(
        json!({"Effect": "Allow", "Principal": principal, "Action": "sns:Publish"}),
    )
    .await;
    assert_eq!(ann.sns("Publish", &message).await, OK);
    assert_eq!(ann.sns("GetTopicAttributes", &[]).await, REFUSED);
    let plain = json!({"Bool": {"aws:SecureTransport": "false"}});
    root.set_topic_policy(
        json!({"Effect": "Deny", "Principal": "*", "Action": "sns:*", "Condition": plain}),
    )
    .await;
    assert_eq!(root.sns("Publish", &message).await, REFUSED);
    assert_eq!(root.sns("DeleteTopic", &[]).await, REFUSED);
    assert_eq!(root.sns("GetTopicAttributes", &[]).await, OK);
}

#[tokio::test]
async fn a_subscription_needs_permission_on_its_dead_letter_queue() {
    let node = start().await;
    let root = User::new(&node, "root", &[ADMINISTRATOR]).await;
    let ann = User::new(&node, "ann", &[]).await;
    assert_eq!(root.sns("CreateTopic", &[("Name", "news")]).await, OK);
    root.set_topic_policy(json!({"Effect": "Allow", "Principal": "*", "Action": "sns:Subscribe"}))
        .await;
    let allow =
        json!({"Effect": "Allow", "Principal": {"Service": "sns.amazonaws.com"}, "Action": "*"});
    let attributes = json!({"Policy": json!({"Statement": allow}).to_string()});
    let create = json!({"QueueName": "jobs", "Attributes": attributes});
    assert_eq!(root.call("CreateQueue", create).await, OK);
    let redrive = r#"{"deadLetterTargetArn": "arn:aws:sqs:us-east-1:000000000000:secret"}"#;
    let subscribe = [
        ("Protocol", "sqs"),
        ("Endpoint", "arn:aws:sqs:us-east-1:000000000000:jobs"),
        ("Attributes.entry.1.key", "RedrivePolicy"),
        ("Attributes.entry.1.value", redrive),
    ];
    assert_eq!(ann.sns("Subscribe", &subscribe).await, "403 AuthorizationError");
    let deny = json!({"AWS": "arn:aws:iam::000000000000:user/root"});
    let deny = json!({"Effect": "Deny", "Principal": deny, "Action": "sqs:SendMessage"});
    let attributes = json!({"Policy": json!({"Statement": deny}).to_string()});
    let create = json!({"QueueName": "secret", "Attributes": attributes});
    assert_eq!(root.call("CreateQueue", create).await, OK);
    assert_eq!(root.sns("Subscribe", &subscribe).await, "403 AuthorizationError");
    assert_eq!(ann.sns("Subscribe", &subscribe[..2]).await, OK);
}

#[tokio::test]
async fn a_move_task_returns_nothing_to_a_queue_whose_policy_denies_sending() {
    let node = start().await;
    let root = User::new(&node, "root", &[ADMINISTRATOR]).await;
    let bob = User::new(&node, "bob", &[ADMINISTRATOR]).await;
    for (queue, settings) in [
        ("dead", vec![]),
        ("jobs", vec![("time_to_live_ms", "20"), ("dead_letter", "dead")]),
        // An unrelated queue whose invalid policy denies everyone. It must not affect the move
        // task, which returns no message to it.
        ("other", vec![("label.sqs.Policy", "{")]),
    ] {
        let settings = settings.into_iter().map(|(name, text)| (name.to_owned(), text.to_owned()));
        let (queue, settings) = (queue.to_owned(), settings.collect());
        let create = Create { queue, settings, validate_only: false, if_not_exists: false };
        node.session().create_queue(create).await.unwrap();
    }
    assert_eq!(root.send().await, OK);
    wait_until(async || node.session().describe_queue("dead").await.unwrap().counts.available == 1)
        .await;
    root.set_policy("Deny", "user/bob", "sqs:SendMessage").await;
    let task = json!({"SourceArn": "arn:aws:sqs:us-east-1:000000000000:dead"});
    assert_eq!(bob.call("StartMessageMoveTask", task.clone()).await, DENIED);
    assert_eq!(root.call("StartMessageMoveTask", task).await, OK);
}

#[tokio::test]
async fn a_long_poll_delivers_nothing_after_its_policy_has_changed() {
    let node = start().await;
    let root = User::new(&node, "root", &[ADMINISTRATOR]).await;
    let ann = User::new(&node, "ann", &[]).await;
    assert_eq!(root.call("CreateQueue", json!({"QueueName": "jobs"})).await, OK);
    root.set_policy("Allow", "user/ann", "sqs:ReceiveMessage").await;
    let revoke = async {
        // Let the long poll start before the policy changes. The test also passes if it starts
        // later.
        tokio::time::sleep(std::time::Duration::from_millis(300)).await;
        root.set_policy("Allow", "user/bob", "sqs:ReceiveMessage").await;
        assert_eq!(root.send().await, OK);
    };
    let poll = Box::pin(ann.call("ReceiveMessage", json!({"WaitTimeSeconds": 20})));
    assert_eq!(tokio::join!(poll, revoke).0, DENIED);
    let receive =
        kontiki_broker::queues::Receive { queue: "jobs".to_owned(), max: 1, ..Default::default() };
    assert_eq!(node.session().receive(receive).await.unwrap()[0].acquired, 1);
}

#[tokio::test]
async fn changes_and_denials_are_audited() {
    let mut file = kontiki_broker::testing::AuditFile::default();
    let node = TestNode::start_with(Options::default(), file.options()).await;
    let root = User::new(&node, "root", &[ADMINISTRATOR]).await;
    let eve = User::new(&node, "eve", &[]).await;
    assert_eq!(root.call("CreateQueue", json!({"QueueName": "jobs"})).await, OK);
    assert_eq!((root.send().await, eve.send().await), (OK.into(), DENIED.into()));
    let entries = file.take(&node.broker);
    assert!(entries[0].starts_with("root sqs create_queue queue jobs ok: "), "{entries:#?}");
    assert_eq!(entries[1..], ["eve sqs SendMessage queue jobs denied: "]);
    assert_eq!(node.call("ListQueues", "").await.outcome(), "403 MissingAuthenticationToken");
    assert_eq!(file.take(&node.broker), ["anonymous sqs login user  denied: invalid signature"]);
}

#[tokio::test]
async fn signature_checks_follow_clock_steps() {
    const BEGIN_MS: i64 = 1_700_000_000_000;
    let time_ms = Arc::new(AtomicI64::new(BEGIN_MS));
    let clock_ms = Arc::clone(&time_ms);
    let clock = Arc::new(move || clock_ms.load(Ordering::SeqCst));
    let access = access::Options { enabled: true, ..access::Options::default() };
    let start = BrokerConfig { clock, access, ..testing::start(&Disk::new(), BEGIN_MS) };
    let node = TestNode::start_from(Options::default(), start).await;
    let root = User::new(&node, "root", &[ADMINISTRATOR]).await;
    for now_ms in [BEGIN_MS + 7_200_000, BEGIN_MS - 7_200_000] {
        time_ms.store(now_ms, Ordering::SeqCst);
        assert_eq!(root.call_at(now_ms, "ListQueues", json!({})).await, OK);
        let stale = root.call_at(BEGIN_MS, "ListQueues", json!({})).await;
        assert_eq!(stale, "403 SignatureDoesNotMatch");
    }
}

const SECRET: &str = "arn:aws:sqs:us-east-1:000000000000:secret";

/// Creates the queues `jobs` and `secret`, an administrator, and a user who is denied `secret`.
async fn with_hidden_queue(node: &TestNode) -> (User<'_>, User<'_>) {
    let root = User::new(node, "root", &[ADMINISTRATOR]).await;
    let ann = User::new(node, "ann", &[]).await;
    for (allow, prefix) in [(true, ""), (false, "secret")] {
        let rights = Rights::of(&[Right::Describe, Right::Read, Right::Write, Right::Alter]);
        let subject = RuleSubject::User("ann".to_owned());
        let names = ResourceNames::Prefix(prefix.to_owned());
        let rule = Rule { subject, allow, rights, kind: None, names };
        node.broker.authenticator().add_rule(rule).await.unwrap();
    }
    for name in ["jobs", "secret"] {
        assert_eq!(root.call("CreateQueue", json!({"QueueName": name})).await, OK);
    }
    wait_until(async || ann.send().await == OK).await;
    (root, ann)
}

#[tokio::test]
async fn redrive_policies_name_no_hidden_queue_and_survive_being_written_back() {
    let node = start().await;
    let (root, ann) = with_hidden_queue(&node).await;
    let target = json!({"deadLetterTargetArn": SECRET, "maxReceiveCount": 3});
    let sources = json!({"redrivePermission": "byQueue", "sourceQueueArns": [SECRET]});
    for (name, policy, is_accepted) in
        [("RedrivePolicy", target, true), ("RedriveAllowPolicy", sources, false)]
    {
        let get = async |user: &User<'_>| {
            let (now, names) = (node.session().wall_ms(), json!({"AttributeNames": [name]}));
            user.response(now, "GetQueueAttributes", names).await.json()
        };
        let set = json!({"Attributes": {name: policy.to_string()}});
        assert_eq!(root.call("SetQueueAttributes", set).await, OK);
        let (stored, shown) = (get(&root).await, get(&ann).await);
        assert_ne!(shown, stored);
        assert_eq!(shown.to_string(), stored.to_string().replace("secret", "(hidden)"));
        assert_eq!(ann.call("SetQueueAttributes", shown).await == OK, is_accepted, "{name}");
        assert_eq!(get(&root).await, stored);
    }
}

#[tokio::test]
async fn a_subscription_names_no_hidden_queue() {
    let node = start().await;
    let (root, ann) = with_hidden_queue(&node).await;
    assert_eq!(root.sns("CreateTopic", &[("Name", "news")]).await, OK);
    let created =
        root.sns_response("Subscribe", &[("Protocol", "sqs"), ("Endpoint", SECRET)]).await;
    let arn = created.body.split(['<', '>']).find(|it| it.starts_with("arn:")).unwrap();
    let arn = ("SubscriptionArn", arn);
    let policy = json!({"deadLetterTargetArn": SECRET}).to_string();
    let set = [arn, ("AttributeName", "RedrivePolicy"), ("AttributeValue", policy.as_str())];
    assert_eq!(root.sns("SetSubscriptionAttributes", &set).await, OK);
    let shown = ann.sns_response("GetSubscriptionAttributes", &[arn]).await.body;
    assert_eq!(shown.matches("(hidden)").count(), 2, "{shown}");
    let set = [arn, ("AttributeName", "RawMessageDelivery"), ("AttributeValue", "true")];
    for action in ["SetSubscriptionAttributes", "Unsubscribe"] {
        let denial = ann.sns_response(action, &set).await;
        assert!(denial.outcome() != OK && !denial.body.contains("secret"), "{}", denial.body);
    }
}

#[tokio::test]
async fn only_a_new_request_for_a_missing_encryption_is_refused() {
    const REFUSED: &str = "400 AWS.SimpleQueueService.UnsupportedOperation";
    let create = |queue, attributes: &Value| json!({"QueueName": queue, "Attributes": attributes});
    let (key, managed) = (json!({"KmsMasterKeyId": "a"}), json!({"SqsManagedSseEnabled": "true"}));
    let topic_key = |id| [("AttributeName", "KmsMasterKeyId"), ("AttributeValue", id)];
    for is_encrypted in [false, true] {
        let access = access::Options { enabled: true, ..access::Options::default() };
        let mut config = BrokerConfig { access, ..testing::start(&Disk::new(), now_ms()) };
        config.spec.labels.insert("storage.volume_encrypted".to_owned(), is_encrypted.to_string());
        let node = TestNode::start_from(Options::default(), config).await;
        let root = User::new(&node, "root", &[ADMINISTRATOR]).await;
        // Bypass the session, as for a queue from before the logins.
        let settings = [("label.sqs.KmsMasterKeyId".to_owned(), "a".to_owned())].into();
        let queue = "jobs".to_owned();
        let stored = Create { queue, settings, validate_only: false, if_not_exists: false };
        node.create_queue_unchecked(stored).await;
        assert_eq!(root.call("CreateQueue", create("jobs", &key)).await, OK);
        assert_eq!(root.call("SetQueueAttributes", json!({"Attributes": key})).await, OK);
        assert_eq!(root.call("CreateQueue", create("plain", &json!({}))).await, OK);
        let expected = if is_encrypted { OK } else { REFUSED };
        for (queue, attributes) in [("a", &key), ("b", &managed), ("plain", &managed)] {
            assert_eq!(root.call("CreateQueue", create(queue, attributes)).await, expected);
        }
        assert_eq!(root.call("SetQueueAttributes", json!({"Attributes": managed})).await, expected);
        let label = [("label.sqs.KmsMasterKeyId".to_owned(), "b".to_owned())].into();
        let altered = node.session().alter_queue("plain", label, Vec::new(), false).await;
        assert_eq!(altered.is_ok(), is_encrypted);
        assert_eq!(root.sns("CreateTopic", &[("Name", "news")]).await, OK);
        assert_eq!(root.sns("SetTopicAttributes", &topic_key("a")).await == OK, is_encrypted);
        assert_eq!(root.sns("SetTopicAttributes", &topic_key("")).await, OK);
    }
}

#[tokio::test]
async fn a_denial_for_a_user_holds_in_other_protocols_and_ends_its_receives() {
    let node = start().await;
    let root = User::new(&node, "root", &[ADMINISTRATOR]).await;
    let ann = User::new(&node, "ann", &[WRITER]).await;
    let session = async |user: &User<'_>, protocol| {
        let key = access::Credentials::Password { name: &user.key, password: &user.secret };
        let client = node.broker.authenticator().authenticate(key, None).await.unwrap().client;
        node.broker.session(Listener::unnamed(protocol), client)
    };
    let is_denied = async |user, right, kind, name| {
        !session(user, Protocol::Grpc).await.client().allowed(right, kind, name)
    };
    assert_eq!(root.call("CreateQueue", json!({"QueueName": "jobs"})).await, OK);

    let running = session(&ann, Protocol::Grpc).await;
    let wait = Receive { queue: "jobs".to_owned(), max: 1, wait_ms: 20_000, ..Default::default() };
    let deny = root.set_policy("Deny", "role/writer", "sqs:DeleteMessage");
    let (received, ()) = tokio::join!(Box::pin(running.receive(wait)), Box::pin(deny));
    assert_eq!(received.unwrap_err().code, kontiki_broker::Code::PERMISSIONS_CHANGED);
    let error =
        session(&ann, Protocol::Amqp).await.client().may(Right::Browse, Kind::Queue, "jobs");
    assert!(error.unwrap_err().detail.contains("SQS or SNS policy"));
    assert!(!is_denied(&ann, Right::Write, Kind::Queue, "jobs").await);
    assert_eq!(ann.call("ReceiveMessage", json!({})).await, OK, "SQS tells the actions apart");

    root.set_policy("Deny", "user/ann", "sqs:PurgeQueue").await;
    wait_until(async || !is_denied(&ann, Right::Read, Kind::Queue, "jobs").await).await;
    let purged = session(&ann, Protocol::Amqp).await.purge_queue("jobs").await;
    assert_eq!(purged.unwrap_err().kind, kontiki_broker::Kind::Denied);

    root.set_policy("Deny", "user/root", "sqs:*").await;
    wait_until(async || is_denied(&root, Right::Write, Kind::Queue, "jobs").await).await;
    let administrator = session(&root, Protocol::Grpc).await;
    let message = Publication { routing_key: "jobs".to_owned(), ..Default::default() };
    let publish =
        Publish { exchange: String::new(), messages: vec![message], timeout: crate::call::TIMEOUT };
    let published = Box::pin(administrator.publish(publish)).await;
    assert_eq!(published.unwrap_err().kind, kontiki_broker::Kind::Denied);
    let reset = vec!["label.sqs.Policy".to_owned()];
    administrator.alter_queue("jobs", [].into(), reset, false).await.unwrap();
    wait_until(async || !is_denied(&root, Right::Write, Kind::Queue, "jobs").await).await;

    assert_eq!(root.sns("CreateTopic", &[("Name", "news")]).await, OK);
    let named = json!({"AWS": "arn:aws:iam::000000000000:user/ann"});
    root.set_topic_policy(json!({"Effect": "Deny", "Principal": named, "Action": "sns:Publish"}))
        .await;
    wait_until(async || is_denied(&ann, Right::Write, Kind::Exchange, "sns.news").await).await;
    assert!(!is_denied(&ann, Right::Read, Kind::Exchange, "sns.news").await);
}
