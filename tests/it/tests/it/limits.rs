//! Tests quotas: users over their limit are delayed or get a retry hint, and other users are not
//! affected.

use std::time::{Duration, Instant};

use kontiki_client::{Client, NewRecord, Options, ProducerOptions, Security, v1};
use kontiki_it::raw::{RawResponse, call};
use kontiki_it::scratch::ScratchDir;
use kontiki_it::{Cluster, LaunchConfig, http, requests, wait};
use tonic::transport::Endpoint;
use tonic::{Code, Status};

use crate::command_line::random_bytes;

const PASSWORD: &str = "correct horse";
const RETRY_TIMEOUT_MS: u64 = 60_000;
/// Basic authentication header for the user `busy` with `PASSWORD`.
const BUSY: &str = "Basic YnVzeTpjb3JyZWN0IGhvcnNl";
/// The same for the user `calm`.
const CALM: &str = "Basic Y2FsbTpjb3JyZWN0IGhvcnNl";

/// Returns a client for `user` that retries for `retry_timeout_ms`.
fn client(cluster: &Cluster, user: &str, retry_timeout_ms: u64) -> Client {
    let options = Options::bootstrap(&[&cluster.addresses()[0].to_string()]);
    let options = Options { retry_timeout_ms, ..options };
    let security = Security::default().password(user, PASSWORD);
    Client::secured(options, security).expect("the options are valid")
}

/// Starts one node with two users: `busy` with `quota`, and `calm` without limits.
async fn start_with_quota(name: &str, quota: v1::Quota) -> (Cluster, ScratchDir) {
    let scratch = ScratchDir::new("limits");
    let file = scratch.path().join("administrator");
    std::fs::write(&file, format!("chief:{PASSWORD}\n")).unwrap();
    let config = format!("[access]\nenabled = true\nadministrator_file = \"{}\"\n", file.display());
    let launch = LaunchConfig { config: Some(config), ..LaunchConfig::default() };
    let cluster = Cluster::launch(name, 1, launch).await;
    let administrator = client(&cluster, "chief", RETRY_TIMEOUT_MS).admin();
    for (name, quota) in [("busy", Some(quota)), ("calm", None)] {
        let roles = vec!["writer".to_owned()];
        let (name, password) = (name.to_owned(), PASSWORD.to_owned());
        let request = v1::CreateUserRequest { name, password, roles, quota };
        administrator.create_user(request).await.expect("the user is created");
    }
    let topic = v1::CreateTopicRequest { topic: "t".to_owned(), ..Default::default() };
    administrator.create_topic(topic).await.expect("the topic is created");
    (cluster, scratch)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn command_line_changes_one_limit_and_keeps_the_others() {
    let limits = v1::Quota { requests_per_s: 50, bytes_per_s: 1 << 20, connections: 0 };
    let (cluster, _secrets) = start_with_quota("one-limit", limits).await;
    let mut command = std::process::Command::new(kontiki_it::process::binary());
    command.args(["user", "alter", "busy", "--connections", "3"]);
    command.env("KONTIKI_BOOTSTRAP", cluster.addresses()[0].to_string());
    let output = command.env("KONTIKI_USER", "chief").env("KONTIKI_PASSWORD", PASSWORD).output();
    assert!(output.as_ref().unwrap().status.success(), "{output:?}");
    let administrator = client(&cluster, "chief", RETRY_TIMEOUT_MS).admin();
    let users = administrator.list_users(v1::ListUsersRequest::default()).await.unwrap().users;
    assert_eq!(users[0].quota, Some(v1::Quota { connections: 3, ..limits }));
}

/// Calls `WhoAmI` as `busy` over a new connection, and returns that connection.
async fn connect_as_busy(cluster: &Cluster) -> Result<tonic::transport::Channel, Status> {
    let address = format!("http://{}", cluster.addresses()[0]);
    let channel =
        Endpoint::from_shared(address).unwrap().connect().await.expect("the node is listening");
    let methods = requests::all();
    let method = methods.iter().find(|method| method.path.ends_with("/WhoAmI"));
    match call(channel.clone(), method.expect("WhoAmI is a method"), Some(BUSY)).await {
        RawResponse::Bytes(_) => Ok(channel),
        RawResponse::Failed(status) => Err(status),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_quota_throttles_only_its_user() {
    let limits = v1::Quota { requests_per_s: 50, ..Default::default() };
    let (cluster, _secrets) = start_with_quota("requests", limits).await;
    let busy = client(&cluster, "busy", RETRY_TIMEOUT_MS).admin();
    let calm = client(&cluster, "calm", 0).admin();
    let started = Instant::now();
    let mut calls = tokio::task::JoinSet::new();
    for _ in 0..150 {
        let busy = busy.clone();
        calls.spawn(async move { busy.who_am_i(v1::WhoAmIRequest {}).await });
    }
    for _ in 0..150 {
        calm.who_am_i(v1::WhoAmIRequest {}).await.expect("this user has no limit");
    }
    while let Some(result) = calls.join_next().await {
        result.unwrap().expect("the client retries throttled requests");
    }
    // The quota lets the first 50 requests through at once; the other 100 take two seconds.
    assert!(started.elapsed() >= Duration::from_secs(2), "{:?}", started.elapsed());
    let login = format!("Authorization: {CALM}\r\n");
    let metrics = http::get_with(cluster.nodes[0].spec.http, "/metrics", &login).await.unwrap().1;
    // Other request types have this series too, with the value 0.
    let mut counted = metrics.lines().filter(|line| !line.ends_with(" 0"));
    let throttled = counted.find(|line| line.contains("outcome=\"throttled\""));
    assert!(throttled.is_some_and(|line| line.contains("who_am_i")), "{throttled:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connection_over_quota_is_rejected_with_retry_hint() {
    let limits = v1::Quota { connections: 2, ..Default::default() };
    let (cluster, _secrets) = start_with_quota("connections", limits).await;
    let first = connect_as_busy(&cluster).await.expect("the first connection is within the limit");
    let second =
        connect_as_busy(&cluster).await.expect("the second connection is within the limit");
    let refused =
        connect_as_busy(&cluster).await.expect_err("the third connection exceeds the limit");
    assert_eq!(refused.code(), Code::ResourceExhausted);
    assert!(refused.message().contains("busy has reached the quota of 2 connections"), "{refused}");
    assert!(refused.message().contains("retry after 1000 ms"), "{refused}");
    drop(first);
    wait::until("a connection slot to be released", || async {
        connect_as_busy(&cluster).await.map(drop).map_err(|status| status.to_string())
    })
    .await;
    drop(second);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn byte_quota_throttles_only_its_user() {
    let limits = v1::Quota { bytes_per_s: 256 << 10, ..Default::default() };
    let (cluster, _secrets) = start_with_quota("bytes", limits).await;
    let produce = async |user: &str, records: u32| {
        let client = client(&cluster, user, RETRY_TIMEOUT_MS);
        let producer =
            client.producer(ProducerOptions::default()).await.expect("the user may write");
        let started = Instant::now();
        for value in random_bytes(records as usize * (32 << 10)).chunks(32 << 10) {
            let sent = producer.send(NewRecord::new("t", value.to_vec())).await;
            // The flush below reports whether the record was stored.
            drop(sent.expect("the producer accepts the record"));
        }
        producer.flush().await.expect("the records are stored");
        started.elapsed()
    };
    // If this user were throttled by the other user's quota, 32 MiB would take more than two
    // minutes.
    let calm = tokio::time::timeout(wait::TIMEOUT, produce("calm", 1_024));
    let (busy, calm) = tokio::join!(produce("busy", 24), calm);
    // The quota lets one second's worth of bytes through at once; the rest takes two seconds.
    assert!(busy >= Duration::from_secs(2), "768 KiB took {busy:?}");
    calm.expect("a user without a limit is not throttled");
}
