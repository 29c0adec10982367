//! Tests quotas: users over their limit are delayed or get a retry hint, and other users are not
//! affected.

use std::time::{Duration, Instant};

use kontiki_client::{Client, NewRecord, Options, ProducerOptions, Security, v1};
use kontiki_it::raw::{Answer, call};
use kontiki_it::scratch::Scratch;
use kontiki_it::{Cluster, Launch, http, requests, wait};
use tonic::transport::Endpoint;
use tonic::{Code, Status};

use crate::command_line::noise;

const PASSWORD: &str = "correct horse";
const PATIENCE_MS: u64 = 60_000;
/// Basic authentication header for the user `busy` with `PASSWORD`.
const BUSY: &str = "Basic YnVzeTpjb3JyZWN0IGhvcnNl";

/// Returns a client for `user` that retries for `retry_timeout_ms`.
fn client(cluster: &Cluster, user: &str, retry_timeout_ms: u64) -> Client {
    let options = Options::bootstrap(&[&cluster.addresses()[0].to_string()]);
    let options = Options { retry_timeout_ms, ..options };
    let security = Security::default().password(user, PASSWORD);
    Client::secured(options, security).expect("the options are valid")
}

/// Starts one node with two users: `busy` with `quota`, and `calm` without limits.
async fn node(name: &str, quota: v1::Quota) -> (Cluster, Scratch) {
    let scratch = Scratch::new("limits");
    let file = scratch.path().join("administrator");
    std::fs::write(&file, format!("chief:{PASSWORD}\n")).unwrap();
    let config = format!("[access]\nenabled = true\nadministrator_file = \"{}\"\n", file.display());
    let launch = Launch { config: Some(config), ..Launch::default() };
    let cluster = Cluster::launch(name, 1, launch).await;
    let chief = client(&cluster, "chief", PATIENCE_MS).admin();
    for (name, quota) in [("busy", Some(quota)), ("calm", None)] {
        let roles = vec!["writer".to_owned()];
        let (name, password) = (name.to_owned(), PASSWORD.to_owned());
        let request = v1::CreateUserRequest { name, password, roles, quota };
        chief.create_user(request).await.expect("the user is created");
    }
    let topic = v1::CreateTopicRequest { topic: "t".to_owned(), ..Default::default() };
    chief.create_topic(topic).await.expect("the topic is created");
    (cluster, scratch)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_line_changes_one_limit_and_keeps_the_others() {
    let limits = v1::Quota { requests_per_s: 50, bytes_per_s: 1 << 20, connections: 0 };
    let (cluster, _secrets) = node("one-limit", limits).await;
    let mut command = std::process::Command::new(kontiki_it::process::binary());
    command.args(["user", "alter", "busy", "--connections", "3"]);
    command.env("KONTIKI_BOOTSTRAP", cluster.addresses()[0].to_string());
    let output = command.env("KONTIKI_USER", "chief").env("KONTIKI_PASSWORD", PASSWORD).output();
    assert!(output.as_ref().unwrap().status.success(), "{output:?}");
    let chief = client(&cluster, "chief", PATIENCE_MS).admin();
    let users = chief.list_users(v1::ListUsersRequest::default()).await.unwrap().users;
    assert_eq!(users[0].quota, Some(v1::Quota { connections: 3, ..limits }));
}

/// Calls `WhoAmI` as `busy` over a new connection, and returns that connection.
async fn ask(cluster: &Cluster) -> Result<tonic::transport::Channel, Status> {
    let address = format!("http://{}", cluster.addresses()[0]);
    let channel =
        Endpoint::from_shared(address).unwrap().connect().await.expect("the node is listening");
    let methods = requests::all();
    let method = methods.iter().find(|method| method.path.ends_with("/WhoAmI"));
    match call(channel.clone(), method.expect("WhoAmI is a method"), Some(BUSY)).await {
        Answer::Bytes(_) => Ok(channel),
        Answer::Failed(status) => Err(status),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn too_many_requests_are_done_later_and_those_of_others_at_once() {
    let limits = v1::Quota { requests_per_s: 50, ..Default::default() };
    let (cluster, _secrets) = node("requests", limits).await;
    let busy = client(&cluster, "busy", PATIENCE_MS).admin();
    let calm = client(&cluster, "calm", 0).admin();
    let begun = Instant::now();
    let mut asking = tokio::task::JoinSet::new();
    for _ in 0..150 {
        let busy = busy.clone();
        asking.spawn(async move { busy.who_am_i(v1::WhoAmIRequest {}).await });
    }
    for _ in 0..150 {
        calm.who_am_i(v1::WhoAmIRequest {}).await.expect("this user has no limit");
    }
    while let Some(asked) = asking.join_next().await {
        asked.unwrap().expect("the client retries throttled requests");
    }
    // The first 50 requests are an immediate burst; the other 100 take two seconds.
    assert!(begun.elapsed() >= Duration::from_secs(2), "{:?}", begun.elapsed());
    let page =
        http::get(cluster.nodes[0].spec.http, "/metrics").await.expect("the node responds").1;
    let throttled = page.lines().find(|line| line.contains("outcome=\"throttled\""));
    assert!(throttled.is_some_and(|line| line.contains("who_am_i")), "{throttled:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_connection_too_many_is_told_when_to_come_back() {
    let limits = v1::Quota { connections: 2, ..Default::default() };
    let (cluster, _secrets) = node("connections", limits).await;
    let first = ask(&cluster).await.expect("the first connection is within the limit");
    let second = ask(&cluster).await.expect("the second connection is within the limit");
    let refused = ask(&cluster).await.expect_err("the third connection exceeds the limit");
    assert_eq!(refused.code(), Code::ResourceExhausted);
    assert!(refused.message().contains("busy is at their limit of 2 connections"), "{refused}");
    assert!(refused.message().contains("try again after 1000 ms"), "{refused}");
    drop(first);
    wait::until("a connection slot to be released", || async {
        ask(&cluster).await.map(drop).map_err(|status| status.to_string())
    })
    .await;
    drop(second);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn too_many_bytes_take_their_time_and_those_of_others_do_not() {
    let limits = v1::Quota { bytes_per_s: 256 << 10, ..Default::default() };
    let (cluster, _secrets) = node("bytes", limits).await;
    let produce = async |user: &str, records: u32| {
        let client = client(&cluster, user, PATIENCE_MS);
        let producer =
            client.producer(ProducerOptions::default()).await.expect("the user may write");
        let begun = Instant::now();
        for value in noise(records as usize * (32 << 10)).chunks(32 << 10) {
            let sent = producer.send(NewRecord::new("t", value.to_vec())).await;
            // The flush below reports whether the record was stored.
            drop(sent.expect("the producer accepts the record"));
        }
        producer.flush().await.expect("the records are stored");
        begun.elapsed()
    };
    // At the limit, 32 MiB would take more than two minutes.
    let calm = tokio::time::timeout(wait::PATIENCE, produce("calm", 1_024));
    let (busy, calm) = tokio::join!(produce("busy", 24), calm);
    // One second of quota is available as a burst; the rest takes two seconds.
    assert!(busy >= Duration::from_secs(2), "768 KiB took {busy:?}");
    calm.expect("a user without a limit is not throttled");
}
