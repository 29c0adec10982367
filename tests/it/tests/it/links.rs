//! One short run of push links, mirrors and standbys. `scripts/links` has the long ones.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::process::Child;

use kontiki_client::{Client, Options, codes, v1};
use kontiki_it::{Cluster, LaunchConfig, wait};
use kontiki_records::{BatchBuilder, Compression, Limits};

use crate::command_line::kontiki;
use crate::damaged_batches::{expect_error, run, run_with};

pub struct Link(pub Child);

impl Drop for Link {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}

/// Starts an endpoint that responds with the request's five bytes in capitals.
fn start_endpoint() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten().map(BufReader::new) {
            let mut body = [0; 5];
            (&mut stream).lines().map_while(Result::ok).find(String::is_empty);
            stream.read_exact(&mut body).unwrap();
            let head = b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 5\r\n\r\n";
            stream.get_mut().write_all(&[&head[..], &body.to_ascii_uppercase()].concat()).unwrap();
        }
    });
    url
}

fn admin_of(cluster: &Cluster) -> kontiki_client::Admin {
    let bootstrap = vec![cluster.addresses()[0].to_string()];
    Client::new(Options { bootstrap, ..Options::default() }).unwrap().admin()
}

/// A primary that was upgraded before its standby must leave the standby's backup promotable.
async fn refuses_a_newer_feature_level(standby: &Cluster) {
    let admin = admin_of(standby);
    let describe = || admin.describe_standby(v1::DescribeStandbyRequest::default());
    let mut newer = describe().await.unwrap().backup.unwrap();
    (newer.backup_id, newer.base_id) = (vec![7; 16].into(), Default::default());
    newer.time_ms += 3_600_000;
    let mut follow = v1::FollowBackupRequest::default();
    (follow.backup, follow.feature_level) = (Some(newer.clone()), 1_000);
    let error = admin.follow_backup(follow).await.unwrap_err().to_string();
    assert!(error.contains("the primary's backup") && error.contains("1000"), "{error}");
    assert_ne!(describe().await.unwrap().backup.unwrap().backup_id, newer.backup_id);
}

/// Creates the mirror `old`, with one record at offset 7 and a gap up to offset 10.
async fn create_mirror(cluster: &Cluster) -> kontiki_client::Admin {
    let admin = admin_of(cluster);
    let mut sync = v1::SyncMirrorRequest::default();
    (sync.topic, sync.source, sync.partitions) = ("old".to_owned(), "kafka/1".to_owned(), 1);
    admin.sync_mirror(sync.clone()).await.unwrap();
    let mut builder = BatchBuilder::new(Limits::default());
    builder.push(-1, None, Some(b"hello"), &[]).unwrap();
    let mut append = v1::AppendMirrorRequest::default();
    (append.topic, append.source) = (sync.topic, sync.source);
    (append.start, append.end) = (Some(0), 10);
    append.batches = vec![builder.finish(Compression::None, None).unwrap().at(7, 0).into_bytes()];
    for _ in 0..2 {
        assert_eq!(admin.append_mirror(append.clone()).await.unwrap().end, 10);
    }
    append.source = "kafka/2".to_owned();
    assert_eq!(admin.append_mirror(append).await.unwrap_err().code, codes::NOT_A_MIRROR);
    admin
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mirror_is_transformed_and_reaches_a_standby() {
    let launch = |name| {
        let config = Some("[cluster]\nshards = 1\n".to_owned());
        Cluster::launch(name, 1, LaunchConfig { config, ..LaunchConfig::default() })
    };
    let (mut primary, standby) = tokio::join!(launch("primary"), launch("standby"));
    let admin = create_mirror(&primary).await;
    assert!(!run_with(&primary, "produce old", "local\n").status.success());
    run(&primary, "topic create out --partitions 1");
    let directory = standby.directory();
    run(&standby, &format!("key generate {}/key", directory.display()));
    std::fs::write(directory.join("secret"), "A".repeat(32)).unwrap();
    let text = format!(
        "listen = '127.0.0.1:0'\n\
         [push.a]\ntopic = 'old'\nfrom = 'earliest'\noutput_topic = 'out'\nurl = '{}'\n\
         secret_files = ['secret']\nallow_http = true\nallow_private = true\n\
         [standby.b]\nstore = 'store'\nkey_file = 'key'\ninterval = '1s'\n\
         primary.bootstrap = ['{}']\ncluster.bootstrap = ['{}']\n",
        start_endpoint(),
        primary.addresses()[0],
        standby.addresses()[0]
    );
    let file = directory.join("links.toml").display().to_string();
    std::fs::write(&file, text).unwrap();
    let push = Link(kontiki(&primary, &["link", "run", &file, "a"]).spawn().unwrap());
    assert_eq!(run(&primary, "consume out --from earliest --count 1"), "HELLO\n");
    drop(push);

    let promote = v1::PromoteMirrorRequest { topic: "old".to_owned(), ..Default::default() };
    admin.promote_mirror(promote).await.unwrap();
    assert!(run_with(&primary, "produce old", "local\n").status.success());
    let records = run(&primary, "consume old --until-end --output json");
    assert!(records.contains(r#""offset":7"#) && records.contains(r#""offset":10"#), "{records}");

    let _link = Link(kontiki(&primary, &["link", "run", &file, "b"]).spawn().unwrap());
    wait::until("a backup on the standby", || async {
        let output = run_with(&standby, &format!("link status {file} b"), "").stdout;
        let text = String::from_utf8_lossy(&output).into_owned();
        if text.contains("a failover would lose") { Ok(()) } else { Err(text) }
    })
    .await;
    refuses_a_newer_feature_level(&standby).await;
    let promote = format!("link promote {file} --primary-stopped");
    expect_error(&standby, &promote, "the primary responds");
    primary.node(1).kill();
    run(&standby, &promote);
    assert_eq!(run(&standby, "consume old --until-end --output json"), records);
    assert_eq!(run(&standby, "consume out --until-end"), "HELLO\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_planned_switch_keeps_every_write_and_cannot_be_undone() {
    let launch = |name| {
        let config = Some("[cluster]\nshards = 2\n".to_owned());
        Cluster::launch(name, 1, LaunchConfig { config, ..LaunchConfig::default() })
    };
    let (primary, standby) = tokio::join!(launch("switch-from"), launch("switch-to"));
    run(&standby, &format!("key generate {}/key", standby.directory().display()));
    let write_file = |name: &str, from: &Cluster, to: &Cluster| {
        let text = format!(
            "[standby.a]\nstore = 'store'\nkey_file = 'key'\n\
             primary.bootstrap = ['{}']\ncluster.bootstrap = ['{}']\n",
            from.addresses()[0],
            to.addresses()[0]
        );
        let file = standby.directory().join(name);
        std::fs::write(&file, text).unwrap();
        file.display().to_string()
    };
    let file = write_file("links.toml", &primary, &standby);
    run(&primary, "topic create orders --partitions 1");
    assert!(run_with(&primary, "produce orders", "1\n").status.success());
    run(&primary, "queue create jobs --set attempts_max=1");
    run(&primary, "queue send jobs work");
    let leased = run(&primary, "queue receive jobs --lease 1h --output json");
    let leased: serde_json::Value = serde_json::from_str(&leased).unwrap();
    for _ in 0..2 {
        run(&standby, &format!("link promote {file} --planned"));
    }
    let receipt = leased[0]["receipt"].as_str().unwrap();
    run(&standby, &format!("queue release jobs {receipt} --failed"));
    assert!(run(&standby, "queue receive jobs --wait 10s").contains("work"));
    assert!(run(&standby, "grace show").contains("No grace period"));
    expect_error(&standby, &format!("link promote {file} --undo"), "taken over");
    for acks in ["quorum", "none"] {
        let output =
            run_with(&primary, &format!("produce orders --timeout 1s --acks {acks}"), "lost\n");
        assert!(!output.status.success(), "{acks}");
    }
    let health = run(&primary, "cluster health --output json");
    assert!(health.contains("\"fenced\"") && !health.contains("--undo"), "{health}");
    assert_eq!(run(&primary, "consume orders --until-end"), "1\n");
    assert!(run_with(&standby, "produce orders", "2\n").status.success());
    assert_eq!(run(&standby, "consume orders --until-end"), "1\n2\n");
    let store = standby.directory().join("nightly").display().to_string();
    let created = run(&standby, &format!("backup create {store}"));
    assert!(run(&primary, &format!("backup create {store}")).contains("fenced since"));
    let verified = run_with(&standby, &format!("backup verify {store}"), "");
    assert!(String::from_utf8_lossy(&verified.stdout).contains(created.split(' ').nth(2).unwrap()));
    assert!(String::from_utf8_lossy(&verified.stderr).contains("also has backups of"));
    let back = write_file("back.toml", &standby, &primary);
    expect_error(&standby, &format!("link run {back} --dry-run"), "use a new cluster");
}
