//! Tests that a node that is configured by `OTEL_*` variables exports spans that link to messages.

use kontiki_client::{Admin, Client, Options, v1};
use kontiki_it::collector::{AUTHORIZATION, Link, MockCollector};
use kontiki_it::{Cluster, LaunchConfig, wait};

fn context() -> Vec<v1::Header> {
    let parent = format!("00-{}-{}-01", "ab".repeat(16), "cd".repeat(8));
    let header =
        |name: &str, value: String| v1::Header { name: name.to_owned(), value: Some(value.into()) };
    vec![header("traceparent", parent), header("tracestate", "vendor=1".to_owned())]
}

/// Starts one node with these variables.
async fn start(environment: Vec<(&'static str, String)>) -> Cluster {
    let mut cluster = Cluster::launch("traces", 1, LaunchConfig::default()).await;
    let node = cluster.node(1);
    node.terminate().await;
    node.environment = environment;
    node.start();
    node.wait_ready().await;
    cluster
}

/// Receives a message, checks its context, and returns its receipt.
async fn receive(admin: &Admin, queue: &str) -> String {
    let queue = queue.to_owned();
    let request = v1::ReceiveRequest { queue, wait_ms: 20_000, ..Default::default() };
    let message = admin.receive(request).await.unwrap().messages.remove(0);
    assert!(context().iter().all(|it| message.headers.contains(it)), "{message:?}");
    message.receipt
}

/// Sends a message to `jobs`, rejects it to `dead`, and redrives it.
async fn move_a_message(admin: &Admin) {
    let dead = v1::CreateQueueRequest { queue: "dead".to_owned(), ..Default::default() };
    admin.create_queue(dead).await.unwrap();
    let settings = [("dead_letter".to_owned(), "dead".to_owned())].into();
    let jobs = v1::CreateQueueRequest { queue: "jobs".to_owned(), settings, ..Default::default() };
    admin.create_queue(jobs).await.unwrap();
    let (body, headers) = ("tea".into(), context());
    let messages = vec![v1::OutgoingMessage { body, headers, ..Default::default() }];
    let send = v1::SendRequest { queue: "jobs".to_owned(), messages, ..Default::default() };
    admin.send(send).await.unwrap();
    let receipts = vec![receive(admin, "jobs").await];
    let reject = v1::RejectRequest { queue: "jobs".to_owned(), receipts, ..Default::default() };
    admin.reject(reject).await.unwrap();
    wait::until("the dead letter", || async {
        let request = v1::DescribeQueueRequest { queue: "dead".to_owned() };
        let dead = admin.describe_queue(request).await.unwrap();
        if dead.available == 1 { Ok(()) } else { Err(format!("{dead:?}")) }
    })
    .await;
    let redrive = v1::RedriveRequest { queue: "dead".to_owned(), ..Default::default() };
    admin.start_redrive(redrive).await.unwrap();
    receive(admin, "jobs").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spans_link_to_a_message_through_dead_lettering_and_redrive() {
    let collector = MockCollector::start().await;
    let mut cluster = start(vec![
        ("OTEL_EXPORTER_OTLP_ENDPOINT", format!("http://{}", collector.address)),
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf".to_owned()),
        ("OTEL_EXPORTER_OTLP_HEADERS", format!("authorization={AUTHORIZATION},{AUTHORIZATION}")),
        ("OTEL_BSP_SCHEDULE_DELAY", "50".to_owned()),
        ("KONTIKI_TELEMETRY__LOG_FILTER", "debug,openraft=error".to_owned()),
    ])
    .await;
    let address = cluster.addresses()[0].to_string();
    let admin = Client::new(Options::bootstrap(&[address.as_str()])).unwrap().admin();
    Box::pin(move_a_message(&admin)).await;

    let (trace_id, span_id) = (vec![0xab; 16], vec![0xcd; 8]);
    let links = vec![Link { trace_id, span_id, trace_state: "vendor=1".to_owned() }];
    for name in ["send jobs", "receive jobs", "dead_letter dead", "redrive jobs"] {
        let span = wait::until(name, || async {
            let spans = collector.spans();
            spans.iter().find(|it| it.name == name).cloned().ok_or_else(|| format!("{spans:?}"))
        })
        .await;
        assert_eq!(span.links, links, "{name}");
        let (operation, destination) = name.split_once(' ').unwrap();
        assert_eq!(span.attribute("messaging.system"), Some("kontiki"));
        assert_eq!(span.attribute("messaging.operation.name"), Some(operation));
        assert_eq!(span.attribute("messaging.destination.name"), Some(destination));
    }
    let node = cluster.node(1);
    assert!(node.terminate().await.success());
    let log = std::fs::read_to_string(&node.spec.log).unwrap();
    assert!(log.contains("ignoring entry 2 of OTEL_EXPORTER_OTLP_HEADERS"));
    assert!(!log.contains(AUTHORIZATION) && !log.contains("panicked"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unusable_endpoint_does_not_keep_a_node_from_starting() {
    let mut cluster = start(vec![("OTEL_EXPORTER_OTLP_ENDPOINT", "not a URL".to_owned())]).await;
    let log = std::fs::read_to_string(&cluster.node(1).spec.log).unwrap();
    assert!(log.contains("not exporting traces: OTEL_EXPORTER_OTLP_ENDPOINT must be a URL"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_publish_has_its_routing_key_and_a_call_its_status() {
    let collector = MockCollector::start().await;
    let cluster = start(vec![
        ("OTEL_EXPORTER_OTLP_ENDPOINT", format!("http://{}", collector.address)),
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf".to_owned()),
        ("OTEL_EXPORTER_OTLP_HEADERS", format!("authorization={AUTHORIZATION}")),
        ("OTEL_BSP_SCHEDULE_DELAY", "50".to_owned()),
        ("OTEL_TRACES_SAMPLER", "always_on".to_owned()),
    ])
    .await;
    let address = cluster.addresses()[0].to_string();
    let admin = Client::new(Options::bootstrap(&[address.as_str()])).unwrap().admin();
    let message = Some(v1::OutgoingMessage::default());
    let routing_key = "jobs".to_owned();
    let messages = vec![v1::Publication { routing_key, message, ..Default::default() }];
    let exchange = "vhost:/:".to_owned();
    admin.publish(v1::PublishRequest { exchange, messages, ..Default::default() }).await.unwrap();
    for (name, key) in [
        ("publish amq.default", "messaging.rabbitmq.destination.routing_key"),
        ("kontiki.v1.Exchanges/Publish", "rpc.grpc.status_code"),
    ] {
        wait::until(name, || async {
            let spans = collector.spans();
            let has_key = spans.iter().any(|it| it.name == name && it.attribute(key).is_some());
            if has_key { Ok(()) } else { Err(format!("{spans:?}")) }
        })
        .await;
    }
}
