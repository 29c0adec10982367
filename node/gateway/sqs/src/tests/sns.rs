//! SNS tests: each topic deduplicates its messages separately, a subscription survives the
//! deletion of its queue, and undeliverable messages go to its dead-letter queue.

use kontiki_broker::exchanges::sns::{NEEDS_POLICY_LABEL, RAW};
use kontiki_broker::exchanges::{BindingQuery, Labels, Publication, Publish};
use kontiki_broker::queues::{Action, NewMessage, Receive, Settle};
use percent_encoding::utf8_percent_encode;
use serde_json::{Value, json};
use tokio::io::AsyncReadExt as _;

use super::node::TestNode;
use crate::Options;
use crate::call::TIMEOUT;
use crate::names::RESERVED;
use crate::options::UnknownAttributes;

pub(super) const TOPIC: &str = "arn:aws:sns:us-east-1:000000000000";

impl TestNode {
    pub(super) async fn sns(&self, action: &str, parameters: &str) -> String {
        let response = self.get(&format!("/?Action={action}&{parameters}")).await;
        assert_eq!(response.outcome(), "200 OK", "{}", response.body);
        response.body
    }

    /// Creates a topic, subscribes a queue, and returns the subscription's ARN.
    pub(super) async fn subscribe(&self, topic: &str, queue: &str) -> String {
        let fifo = topic.ends_with(".fifo");
        let fifo = format!("Attributes.entry.1.key=FifoTopic&Attributes.entry.1.value={fifo}");
        self.sns("CreateTopic", &format!("Name={topic}&{fifo}")).await;
        let parameters = format!(
            "TopicArn={TOPIC}:{topic}&Protocol=sqs&\
             Endpoint=arn:aws:sqs:us-east-1:000000000000:{queue}&\
             Attributes.entry.1.key=RawMessageDelivery&Attributes.entry.1.value=true"
        );
        let body = self.sns("Subscribe", &parameters).await;
        let (_, rest) = body.split_once("<SubscriptionArn>").unwrap();
        rest.split_once('<').unwrap().0.to_owned()
    }

    async fn publish(&self, topic: &str, message: &str) {
        self.sns("Publish", &format!("TopicArn={TOPIC}:{topic}&Message={message}")).await;
    }

    /// Creates the queue `dead` and makes it the dead-letter queue of a subscription.
    async fn set_dead_letter_queue(&self, subscription: &str) {
        self.call("CreateQueue", json!({"QueueName": "dead"})).await.json();
        let policy = json!({"deadLetterTargetArn": "arn:aws:sqs:us-east-1:000000000000:dead"});
        self.set_subscription(subscription, "RedrivePolicy", &policy).await;
    }

    async fn set_subscription(&self, arn: &str, name: &str, value: &Value) {
        let value = utf8_percent_encode(&value.to_string(), RESERVED).to_string();
        let set = format!("SubscriptionArn={arn}&AttributeName={name}&AttributeValue={value}");
        self.sns("SetSubscriptionAttributes", &set).await;
    }

    async fn subscriptions(&self) -> usize {
        self.sns("ListSubscriptions", "").await.matches("<SubscriptionArn>").count()
    }

    async fn recreate(&self, attributes: Value) {
        self.call("DeleteQueue", json!({})).await.json();
        let create = json!({"QueueName": "jobs", "Attributes": attributes});
        self.call("CreateQueue", create).await.json();
    }

    /// Receives and settles `count` messages, and asserts that no others are available.
    async fn drain(&self, queue: &str, count: usize, action: Action) -> Vec<String> {
        let (session, mut bodies) = (self.session(), Vec::new());
        while bodies.len() < count {
            let receive =
                Receive { queue: queue.into(), max: 1, wait_ms: 20_000, ..Receive::default() };
            let message = session.receive(receive).await.unwrap().pop().expect("another message");
            bodies.push(String::from_utf8(message.body.to_vec()).unwrap());
            let settle = Settle { receipt: message.receipt, action, cause: None };
            session.settle(queue, vec![settle]).await.unwrap();
        }
        assert_eq!(session.describe_queue(queue).await.unwrap().counts.available, 0);
        bodies
    }

    async fn expect_bodies(&self, bodies: &[&str]) {
        assert_eq!(self.drain("jobs", bodies.len(), Action::Acknowledge).await, bodies);
    }
}

fn policy(effect: &str) -> Value {
    let sns = json!({"Service": "sns.amazonaws.com"});
    let statement = json!({"Effect": effect, "Principal": sns, "Action": "sqs:SendMessage"});
    json!({"Policy": json!({"Statement": statement}).to_string()})
}

#[tokio::test]
async fn deduplication_is_scoped_to_the_topic_and_skips_dead_letters() {
    let node = TestNode::start(Options::default()).await;
    for name in ["dead.fifo", "q.fifo"] {
        let create = json!({"QueueName": name, "Attributes": {"FifoQueue": "true"}});
        node.call("CreateQueue", create).await.json();
    }
    let dead = [("dead_letter".to_owned(), "dead.fifo".to_owned())];
    node.session().alter_queue("q.fifo", dead.into(), Vec::new(), false).await.unwrap();
    let ids = "&MessageGroupId=g&MessageDeduplicationId=7";
    for topic in ["a.fifo", "b.fifo"] {
        node.subscribe(topic, "jobs").await;
        node.subscribe(topic, "q.fifo").await;
        node.publish(topic, &format!("{topic}{ids}")).await;
        node.publish(topic, &format!("again{ids}")).await;
    }
    node.sns("SendMessage", &format!("QueueUrl=/000000000000/q.fifo&MessageBody=direct{ids}"))
        .await;
    node.expect_bodies(&["a.fifo", "b.fifo"]).await;
    let all = ["a.fifo", "b.fifo", "direct"];
    assert_eq!(node.drain("q.fifo", 3, Action::Reject).await, all);
    assert_eq!(node.drain("dead.fifo", 3, Action::Acknowledge).await, all);
}

#[tokio::test]
async fn a_subscription_can_be_listed_changed_and_deleted_without_its_queue() {
    let node = TestNode::start(Options::default()).await;
    let (kept, ended) = (node.subscribe("a", "jobs").await, node.subscribe("b", "jobs").await);
    node.call("DeleteQueue", json!({})).await.json();
    node.publish("a", "nobody").await;
    assert_eq!(node.subscriptions().await, 2);
    node.sns("Unsubscribe", &format!("SubscriptionArn={ended}")).await;
    let scope = "AttributeName=FilterPolicyScope&AttributeValue=MessageBody";
    node.sns("SetSubscriptionAttributes", &format!("SubscriptionArn={kept}&{scope}")).await;
    assert_eq!(node.subscriptions().await, 1);
    node.call("CreateQueue", json!({"QueueName": "jobs"})).await.json();
    let message = NewMessage { body: "native".into(), ..NewMessage::default() };
    let messages = vec![Publication { routing_key: RAW.into(), message, ..Publication::default() }];
    let publish = Publish { exchange: "sns.a".to_owned(), messages, timeout: TIMEOUT };
    node.session().publish(publish).await.unwrap();
    node.publish("a", "kept").await;
    node.publish("b", "ended").await;
    node.expect_bodies(&["native", "kept"]).await;
}

#[tokio::test]
async fn the_policy_of_the_new_queue_decides_whether_a_subscription_resumes() {
    let node = TestNode::start(Options::default()).await;
    node.subscribe("a", "jobs").await;
    node.recreate(policy("Deny")).await;
    node.publish("a", "denied").await;
    node.call("SetQueueAttributes", json!({"Attributes": policy("Allow")})).await.json();
    node.publish("a", "allowed").await;
    node.expect_bodies(&["allowed"]).await;

    // Mark the subscription as authorized only by the queue's SQS policy, not by access rules.
    let mut bound =
        node.session().list_bindings(&BindingQuery::default()).unwrap().0.remove(0).spec;
    bound.labels.insert(NEEDS_POLICY_LABEL.to_owned(), true.to_string());
    node.session().bind(bound).await.unwrap();
    node.recreate(json!({})).await;
    node.publish("a", "unpermitted").await;
    node.subscribe("a", "jobs").await;
    node.publish("a", "subscribed").await;
    node.expect_bodies(&["subscribed"]).await;
    assert_eq!(node.subscriptions().await, 1);
}

#[tokio::test]
async fn undeliverable_messages_that_pass_the_filter_go_to_the_dead_letter_queue() {
    let node = TestNode::start(Options::default()).await;
    let arn = node.subscribe("a", "jobs").await;
    node.set_dead_letter_queue(&arn).await;
    node.set_subscription(&arn, "FilterPolicy", &json!({"k": ["yes"]})).await;
    let attribute = "&MessageAttributes.entry.1.Name=k&\
        MessageAttributes.entry.1.Value.DataType=String&\
        MessageAttributes.entry.1.Value.StringValue";
    let publish = async |body: &str| {
        node.publish("a", &format!("{body}{attribute}=yes")).await;
        node.publish("a", &format!("filtered{attribute}=no")).await;
    };
    publish("delivered").await;
    node.call("SetQueueAttributes", json!({"Attributes": policy("Deny")})).await.json();
    publish("denied").await;
    node.expect_bodies(&["delivered"]).await;
    node.call("DeleteQueue", json!({})).await.json();
    publish("deleted").await;
    assert_eq!(node.drain("dead", 2, Action::Acknowledge).await, ["denied", "deleted"]);
}

#[tokio::test]
async fn a_message_that_the_queue_rejects_goes_to_the_dead_letter_queue() {
    let node = TestNode::start(Options::default()).await;
    let small = [("message_bytes_max".to_owned(), "2048".to_owned())];
    node.session().alter_queue("jobs", small.into(), Vec::new(), false).await.unwrap();
    let (arn, large) = (node.subscribe("a", "jobs").await, "x".repeat(3_000));
    let refused = node.get(&format!("/?Action=Publish&TopicArn={TOPIC}:a&Message={large}")).await;
    assert_eq!(refused.outcome(), "400 InvalidParameter");
    node.set_dead_letter_queue(&arn).await;
    node.publish("a", &large).await;
    node.expect_bodies(&[]).await;
    assert_eq!(node.drain("dead", 1, Action::Acknowledge).await, [large]);
}

#[tokio::test]
async fn a_queue_can_be_subscribed_before_it_exists() {
    let node = TestNode::start(Options::default()).await;
    node.subscribe("a", "later").await;
    node.publish("a", "early").await;
    node.call("CreateQueue", json!({"QueueName": "later"})).await.json();
    node.publish("a", "late").await;
    assert_eq!(node.drain("later", 1, Action::Acknowledge).await, ["late"]);
}

#[tokio::test]
async fn concurrent_changes_of_different_labels_are_all_kept() {
    let node = TestNode::start(Options::default()).await;
    node.sns("CreateTopic", "Name=a").await;
    let session = node.session();
    let set = |name: &str| {
        let labels = [(name.to_owned(), "1".to_owned())];
        session.label_exchange("sns.a", labels.into(), Vec::new(), None)
    };
    let (first, second) = tokio::join!(set("x"), set("y"));
    first.and(second).unwrap();
    assert_eq!(session.exchange_info("sns.a").unwrap().labels.len(), 2);
}

#[tokio::test]
async fn a_label_changes_only_from_its_expected_value() {
    let node = TestNode::start(Options::default()).await;
    node.sns("CreateTopic", "Name=a").await;
    let session = node.session();
    // The second step is a retry of the first.
    for (from, to, code) in
        [("", "1", None), ("", "1", None), ("", "2", Some(270)), ("1", "2", None)]
    {
        let [from, to] = [from, to].map(|it| Labels::from([("x".to_owned(), it.to_owned())]));
        let changed = session.label_exchange("sns.a", to, Vec::new(), Some(from)).await;
        assert_eq!(changed.err().map(|error| error.code.0), code);
    }
}

#[tokio::test]
async fn concurrent_permissions_through_two_gateways_are_all_kept() {
    let mut node = TestNode::start(Options::default()).await;
    node.sns("CreateTopic", "Name=a").await;
    let (gateways, mut streams) = ([node.address, node.add_gateway().await], Vec::new());
    for at in 0..8 {
        node.address = gateways[at % 2];
        let head = format!(
            "GET /?Action=AddPermission&Version=2010-03-31&TopicArn={TOPIC}:a&Label=added{at}&\
             AWSAccountId.member.1=111111111111&ActionName.member.1=Publish HTTP/1.1"
        );
        streams.push(node.send_request(&head, "").await);
    }
    for mut stream in streams {
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    }
    let attributes = node.sns("GetTopicAttributes", &format!("TopicArn={TOPIC}:a")).await;
    assert_eq!(attributes.matches("added").count(), 8, "{attributes}");
}

#[tokio::test]
async fn a_policy_that_omits_the_topic_or_is_invalid_loses_no_message() {
    let node = TestNode::start(Options::default()).await;
    let arn = node.subscribe("a", "jobs").await;
    let set_policy = async |text: String| {
        let set = [("label.sqs.Policy".to_owned(), text)];
        node.session().alter_queue("jobs", set.into(), Vec::new(), false).await.unwrap();
    };
    set_policy("{".to_owned()).await;
    let refused = node.get(&format!("/?Action=Publish&TopicArn={TOPIC}:a&Message=a")).await;
    assert_eq!(refused.outcome(), "403 AuthorizationError");
    let outside = json!({"StringNotEquals": {"aws:SourceOrgID": "o-1"}});
    let deny = json!({"Effect": "Deny", "Principal": "*", "Action": "*", "Condition": outside});
    set_policy(json!({"Statement": deny}).to_string()).await;
    let refused = node.get(&format!("/?Action=Publish&TopicArn={TOPIC}:a&Message=a")).await;
    assert_eq!(refused.outcome(), "403 AuthorizationError");
    let other = json!({"ArnEquals": {"aws:SourceArn": format!("{TOPIC}:b")}});
    let allow = json!({"Effect": "Allow", "Principal": "*", "Action": "*", "Condition": other});
    set_policy(json!({"Statement": allow}).to_string()).await;
    node.publish("a", "delivered").await;
    node.set_dead_letter_queue(&arn).await;
    node.publish("a", "diverted").await;
    node.expect_bodies(&["delivered"]).await;
    assert_eq!(node.drain("dead", 1, Action::Acknowledge).await, ["diverted"]);
}

#[tokio::test]
async fn a_fifo_topic_deduplicates_by_its_own_scope_in_every_queue() {
    let (node, queues) = (TestNode::start(Options::default()).await, ["queue", "messageGroup"]);
    for scope in queues {
        let attributes = json!({"FifoQueue": "true", "DeduplicationScope": scope});
        let create = json!({"QueueName": format!("{scope}.fifo"), "Attributes": attributes});
        node.call("CreateQueue", create).await.json();
    }
    for (topic, count) in [("Topic", 1), ("MessageGroup", 2)] {
        let name = format!("{topic}.fifo");
        for queue in queues {
            node.subscribe(&name, &format!("{queue}.fifo")).await;
        }
        let scope = format!("AttributeName=FifoThroughputScope&AttributeValue={topic}");
        node.sns("SetTopicAttributes", &format!("TopicArn={TOPIC}:{name}&{scope}")).await;
        for group in ["g", "h", "g"] {
            node.publish(&name, &format!("a&MessageGroupId={group}&MessageDeduplicationId=7"))
                .await;
        }
        for queue in queues {
            node.drain(&format!("{queue}.fifo"), count, Action::Acknowledge).await;
        }
    }
}

/// Returns the parameters of a request with one attribute.
fn attribute(name: &str, value: &Value) -> String {
    let value = utf8_percent_encode(&value.to_string(), RESERVED).to_string();
    format!("Attributes.entry.1.key={name}&Attributes.entry.1.value={value}")
}

/// Returns the parameters that subscribe `jobs` to the topic `a` with a `RedrivePolicy`.
fn subscription_with_redrive() -> String {
    let queues = "arn:aws:sqs:us-east-1:000000000000";
    let policy = json!({"deadLetterTargetArn": format!("{queues}:dead")});
    let redrive = attribute("RedrivePolicy", &policy);
    format!("TopicArn={TOPIC}:a&Protocol=sqs&Endpoint={queues}:jobs&{redrive}")
}

#[tokio::test]
async fn attributes_that_an_earlier_release_ignored_are_no_conflict() {
    let options = Options { unknown_attributes: UnknownAttributes::Ignore, ..Options::default() };
    let node = TestNode::start(options).await;
    node.subscribe("a", "jobs").await;
    node.sns("CreateTopic", &format!("Name=a&{}", attribute("KmsMasterKeyId", &json!(1)))).await;
    node.sns("Subscribe", &subscription_with_redrive()).await;
    let name = attribute("DisplayName", &json!(1));
    let refused = node.get(&format!("/?Action=CreateTopic&Name=a&{name}")).await;
    assert_eq!(refused.outcome(), "400 InvalidParameter");
}
