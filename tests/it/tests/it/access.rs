//! Tests authentication and authorization.

use std::process::{Command, Output};

use bytes::Bytes;
use kontiki_client::{Client, Options, Security, SubscribeOptions, v1};
use kontiki_it::process::binary;
use kontiki_it::raw::{RawResponse, call};
use kontiki_it::scratch::ScratchDir;
use kontiki_it::{Cluster, LaunchConfig, http, ports, requests, wait};
use tonic::Code;
use tonic::transport::{Channel, Endpoint};

/// Passwords that must never appear in logs, metrics or command output.
const SECRETS: [&str; 3] = ["chief-secret-7391", "ann-secret-5220", "wrong-secret-1188"];
/// Basic authentication headers for the users `chief`, `reader` and `writer`.
const CHIEF: &str = "Basic Y2hpZWY6Y2hpZWYtc2VjcmV0LTczOTE=";
const READER: &str = "Basic cmVhZGVyOmFubi1zZWNyZXQtNTIyMA==";
const WRITER: &str = "Basic d3JpdGVyOmFubi1zZWNyZXQtNTIyMA==";

/// Starts one node that requires authentication. The returned directory contains the
/// administrator's credentials file.
async fn start_with_authentication(name: &str) -> (Cluster, ScratchDir) {
    let scratch = ScratchDir::new("secrets");
    let file = scratch.path().join("administrator");
    std::fs::write(&file, format!("chief:{}\n", SECRETS[0])).unwrap();
    let config = format!(
        "[access]\nenabled = true\nadministrator_file = \"{}\"\npassword_iterations = 4096\n",
        file.display()
    );
    let launch = LaunchConfig { config: Some(config), ..LaunchConfig::default() };
    (Cluster::launch(name, 1, launch).await, scratch)
}

fn client(cluster: &Cluster, user: &str, password: &str) -> Client {
    let address = cluster.addresses()[0].to_string();
    let options = Options { retry_timeout_ms: 10_000, ..Options::bootstrap(&[&address]) };
    Client::secured(options, Security::default().password(user, password))
        .expect("the options are valid")
}

async fn create_user(administrator: &Client, name: &str, role: &str) {
    let request = v1::CreateUserRequest {
        name: name.to_owned(),
        password: SECRETS[1].to_owned(),
        roles: vec![role.to_owned()],
        quota: None,
    };
    administrator.admin().create_user(request).await.expect("the user is created");
}

/// Whether a call passes authorization. It may still fail for another reason, such as a missing
/// resource.
async fn is_authorized(
    channel: &Channel,
    method: &requests::Method,
    authorization: Option<&str>,
) -> bool {
    // In a batch request, a denial is reported per item inside the response.
    let denied = |response: &Bytes| response.windows(8).any(|part| part == b" may not");
    match call(channel.clone(), method, authorization).await {
        RawResponse::Bytes(response) => !denied(&response),
        RawResponse::Failed(status) => {
            !matches!(status.code(), Code::PermissionDenied | Code::Unauthenticated)
        }
    }
}

/// Calls every gRPC method with each built-in role, and compares who is allowed with `rights.txt`.
/// A new method fails this test until it is listed there.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_method_enforces_its_listed_permissions() {
    let (cluster, _secrets) = start_with_authentication("rights").await;
    let administrator = client(&cluster, "chief", SECRETS[0]);
    create_user(&administrator, "reader", "reader").await;
    create_user(&administrator, "writer", "writer").await;
    let address = format!("http://{}", cluster.addresses()[0]);
    let channel =
        Endpoint::from_shared(address).unwrap().connect().await.expect("the node is listening");
    // The permission for a transaction id depends on the transaction's name, so it must exist.
    let queue = v1::CreateQueueRequest { queue: "outbox".to_owned(), ..Default::default() };
    administrator.admin().create_queue(queue).await.expect("the queue is new");
    let mut unit = administrator.unit();
    unit.send("outbox", v1::OutgoingMessage::default()).key("prepared");
    let prepared = unit.prepare().await.expect("the unit is valid");
    let mut lines = Vec::new();
    for mut method in requests::all() {
        method.set_transaction_id(&prepared.id);
        let mut line = method.path.trim_start_matches("/kontiki.v1.").to_owned();
        // Test the administrator last, because its calls succeed and could change the results for
        // the other users.
        for (name, authorization) in [
            ("anonymous", None),
            ("reader", Some(READER)),
            ("writer", Some(WRITER)),
            ("administrator", Some(CHIEF)),
        ] {
            if is_authorized(&channel, &method, authorization).await {
                line = format!("{line} {name}");
            }
        }
        lines.push(line);
    }
    lines.sort();
    let (found, expected) = (lines.join("\n"), include_str!("rights.txt").trim_end());
    assert!(found == expected, "permissions differ from rights.txt; the node enforces:\n{found}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rules_grant_access_and_secrets_do_not_leak() {
    let (cluster, scratch) = start_with_authentication("rules").await;
    let administrator = client(&cluster, "chief", SECRETS[0]);
    create_user(&administrator, "ann", "reader").await;
    let kontiki = |arguments: &[&str], user: &str, password: &str| -> Output {
        let mut command = Command::new(binary());
        command.args(arguments).env("KONTIKI_BOOTSTRAP", cluster.addresses()[0].to_string());
        command.env("KONTIKI_USER", user).env("KONTIKI_PASSWORD", password);
        command.output().expect("the command starts")
    };
    let create = ["queue", "create", "jobs"];
    let denied = kontiki(&create, "ann", SECRETS[1]);
    let stderr = String::from_utf8_lossy(&denied.stderr).into_owned();
    assert!(stderr.contains("ann may not create queue \"jobs\""), "{stderr}");
    let allow = ["rule", "allow", "ann", "create,write", "queue", "job*"];
    assert!(kontiki(&allow, "chief", SECRETS[0]).status.success());
    // The new rule takes a moment to reach the node.
    wait::until("the rule to take effect", || async {
        match kontiki(&create, "ann", SECRETS[1]).status.success() {
            true => Ok(()),
            false => Err("still denied".to_owned()),
        }
    })
    .await;
    let wrong = kontiki(&["user", "whoami"], "ann", SECRETS[2]);
    assert_eq!(wrong.status.code(), Some(4), "{wrong:?}");

    let (address, login) = (cluster.nodes[0].spec.http, format!("Authorization: {CHIEF}\r\n"));
    assert_eq!(http::get(address, "/metrics").await.expect("the node responds").0, 401);
    let (status, metrics) = http::get_with(address, "/metrics", &login).await.unwrap();
    assert_eq!(status, 200, "{metrics}");
    let log = std::fs::read_to_string(&cluster.nodes[0].spec.log).expect("the log file exists");
    assert!(log.contains("create_queue"), "denials must appear in the audit log");
    let config = cluster.nodes[0].spec.log.with_extension("toml");
    let print = ["config", "print", "--config", &config.display().to_string()];
    let printed = kontiki(&print, "ann", SECRETS[1]);
    let printed = String::from_utf8_lossy(&printed.stdout).into_owned();
    assert!(printed.contains("administrator_file"), "{printed}");
    let error = String::from_utf8_lossy(&wrong.stderr).into_owned();
    for secret in SECRETS {
        for (source, text) in
            [("metrics", &metrics), ("log", &log), ("config print", &printed), ("an error", &error)]
        {
            assert!(!text.contains(secret), "a secret leaked into {source}");
        }
    }
    drop(scratch);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disabled_user_loses_access_immediately() {
    let (cluster, _secrets) = start_with_authentication("locked").await;
    let administrator = client(&cluster, "chief", SECRETS[0]);
    create_user(&administrator, "ann", "administrator").await;
    let ann = client(&cluster, "ann", SECRETS[1]);
    let create = v1::CreateTopicRequest { topic: "t".to_owned(), ..Default::default() };
    ann.admin().create_topic(create).await.expect("ann is an administrator");
    let all = SubscribeOptions { pattern: "*".to_owned(), ..SubscribeOptions::default() };
    let mut stream = ann.subscribe(all).await.expect("ann is an administrator");
    let lock =
        v1::AlterUserRequest { name: "ann".to_owned(), disabled: Some(true), ..Default::default() };
    administrator.admin().alter_user(lock).await.expect("the user is disabled");
    let result = tokio::time::timeout(wait::TIMEOUT, stream.next()).await.expect("the stream ends");
    assert!(result.is_err(), "the disabled user's stream must fail: {result:?}");
    let error = ann.admin().who_am_i(v1::WhoAmIRequest {}).await.expect_err("the user is disabled");
    assert!(error.message.contains("disabled") || error.message.contains("wrong"), "{error}");
}

/// With `kontiki dev --tls`, nodes use mutual TLS, clients verify the nodes' certificates, and
/// plain text clients are rejected.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dev_tls_flag_encrypts_the_cluster() {
    let scratch = ScratchDir::new("encrypted");
    let data = scratch.path().display().to_string();
    let base = ports::block(30).expect("free ports").port();
    let log = std::fs::File::create(scratch.path().join("dev.log")).unwrap();
    let mut dev = Command::new(binary());
    dev.args(["dev", "--tls", "--data-dir", &data, "--base-port", &base.to_string()]).stdout(log);
    let mut dev = ChildGuard(dev.spawn().expect("the command starts"));
    let address = format!("127.0.0.1:{base}");
    let authority = scratch.path().join("tls").join("authority.crt");
    let options = Options { retry_timeout_ms: 1_000, ..Options::bootstrap(&[&address]) };
    let described = wait::until("the cluster", || async {
        let security = Security::tls().authority_file(&authority);
        let security = security.map_err(|error| error.to_string())?;
        let client = Client::secured(options.clone(), security).expect("the options are valid");
        let described = client.admin().describe_cluster(v1::DescribeClusterRequest {}).await;
        let described = described.map_err(|error| error.to_string())?;
        let has_leaders = described.shards.iter().all(|shard| shard.leader != 0);
        if has_leaders && described.shards.len() > 1 {
            Ok(described)
        } else {
            Err("no leader".to_owned())
        }
    })
    .await;
    assert_eq!(described.nodes.len(), 3);
    let plain = Client::new(options).expect("the options are valid");
    assert!(plain.admin().describe_cluster(v1::DescribeClusterRequest {}).await.is_err());
    dev.terminate();
}

/// A child process that is terminated on drop.
struct ChildGuard(std::process::Child);

impl ChildGuard {
    fn terminate(&mut self) {
        let pid = rustix::process::Pid::from_child(&self.0);
        let _ = rustix::process::kill_process(pid, rustix::process::Signal::TERM);
        let _ = self.0.wait();
    }
}

impl Drop for ChildGuard {
    fn drop(&mut self) {
        self.terminate();
    }
}
