//! Tests request/reply with the caller, the worker and the queue's leader on different nodes.

use std::time::Duration;

use kontiki_client::{Client, Options, Response, Verdict, WorkerOptions, v1};
use kontiki_it::Cluster;
use tokio::sync::watch;

const QUEUE: &str = "questions";

/// Returns a client that bootstraps from one node only.
fn client(cluster: &Cluster, node: usize) -> Client {
    let address = cluster.addresses()[node - 1].to_string();
    Client::new(Options::bootstrap(&[&address])).unwrap()
}

async fn create(client: &Client, queue: &str) {
    let queue = queue.to_owned();
    let request = v1::CreateQueueRequest { queue, ..Default::default() };
    client.admin().create_queue(request).await.unwrap();
}

fn new_request(body: &str, timeout_ms: u32) -> v1::RequestRequest {
    let (queue, body) = (QUEUE.to_owned(), body.to_owned().into());
    v1::RequestRequest { queue, body, timeout_ms, ..Default::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replies_reach_caller_on_any_node() {
    let cluster = Cluster::start_stable("requests").await;
    let nodes = [client(&cluster, 1), client(&cluster, 2), client(&cluster, 3)];
    create(&nodes[0], QUEUE).await;
    let (stop, stopped) = watch::channel(false);
    let worker = {
        let client = nodes[1].clone();
        let options = WorkerOptions { wait_ms: 2_000, ..Default::default() };
        tokio::spawn(async move {
            let work = |message: v1::IncomingMessage| async move {
                let body = String::from_utf8(message.body.to_vec()).unwrap();
                match body.parse::<u64>() {
                    Ok(number) => Verdict::Reply(Response::new((2 * number).to_string())),
                    Err(error) => Verdict::Reply(Response::failed(error.to_string())),
                }
            };
            client.work(QUEUE, options, stopped, work).await.unwrap()
        })
    };
    // Send requests through every node, including the queue's leader.
    for number in 0..30_usize {
        let result = nodes[number % 3].request(new_request(&number.to_string(), 20_000)).await;
        let response = result.unwrap();
        assert_eq!(response.body, (2 * number).to_string());
        assert_eq!(response.error, None);
    }
    let response = nodes[2].request(new_request("seven", 20_000)).await.unwrap();
    assert!(response.error.unwrap().contains("invalid digit"));
    stop.send(true).unwrap();
    let summary = worker.await.unwrap();
    assert_eq!((summary.replied, summary.acknowledged), (31, 31), "{summary:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_time_out_and_late_replies_are_rejected() {
    let cluster = Cluster::start_stable("requests-late").await;
    let (one, two) = (client(&cluster, 1), client(&cluster, 2));
    create(&one, QUEUE).await;
    create(&one, "answers").await;

    let error = one.request(new_request("nobody is there", 3_000)).await.unwrap_err();
    assert_eq!((error.kind, error.code), (v1::ErrorKind::Unknown, 1041), "{error}");
    let receive = |queue: &str, wait_ms| v1::ReceiveRequest {
        queue: queue.to_owned(),
        wait_ms,
        ..Default::default()
    };
    tokio::time::sleep(Duration::from_secs(1)).await;
    let left = two.admin().receive(receive(QUEUE, 0)).await.unwrap().messages;
    assert!(left.is_empty(), "a request was delivered after it had timed out");

    // Use a long timeout, so that the worker receives the request before it expires.
    let caller = {
        let one = one.clone();
        tokio::spawn(async move { one.request(new_request("too late", 10_000)).await })
    };
    let received = two.admin().receive(receive(QUEUE, 20_000)).await.unwrap().messages;
    let error = caller.await.unwrap().unwrap_err();
    assert_eq!(error.code, 1041, "{error}");
    let error = two.respond(&received[0], Response::new("late")).await.unwrap_err();
    assert_eq!((error.kind, error.code), (v1::ErrorKind::NotFound, 1042), "{error}");

    // To receive the reply asynchronously, the caller names a reply queue.
    let header = |name: &str, value: &str| v1::Header {
        name: name.to_owned(),
        value: Some(value.to_owned().into()),
    };
    let headers = vec![header("reply-to", "queue:answers"), header("correlation-id", "17")];
    let message = v1::OutgoingMessage { headers, ..Default::default() };
    let send =
        v1::SendRequest { queue: QUEUE.to_owned(), messages: vec![message], ..Default::default() };
    one.admin().send(send).await.unwrap();
    let received = loop {
        let messages = two.admin().receive(receive(QUEUE, 20_000)).await.unwrap().messages;
        if let Some(found) = messages.into_iter().find(|one| one.headers.len() == 2) {
            break found;
        }
    };
    two.respond(&received, Response::new("later")).await.unwrap();
    let replies = one.admin().receive(receive("answers", 20_000)).await.unwrap().messages;
    assert_eq!(replies[0].body, "later");
    assert_eq!(replies[0].headers, [header("kontiki.correlation-id", "17")]);
    for wrong in ["answers", "node:1:xyz"] {
        let reply = v1::ReplyRequest { reply_to: wrong.to_owned(), ..Default::default() };
        let error = two.reply(reply).await.unwrap_err();
        assert_eq!(error.kind, v1::ErrorKind::Invalid, "{error}");
    }
}
