//! Tests the schema registry with the command line and the Rust client.

use std::fs::{self, File};
use std::process::Output;

use kontiki_client::{
    Client, ConsumerOptions, NewRecord, Options, Position, ProducerOptions, Verdict, WorkerOptions,
    v1,
};
use kontiki_it::{Cluster, LaunchConfig};
use serde_json::{Value, json};

use crate::command_line::{expect_success, kontiki};

const SCHEMA_VIOLATION: u32 = 1151;
const MONEY: &str = r#"{"type":"record","name":"Money","fields":[{"name":"cents","type":"int"}]}"#;
const ORDER: &str = r#"{"type":"record","name":"Order","fields":[{"name":"sum","type":"Money"}]}"#;
const ADD_SOURCE: &str = r#"[{"op":"add","path":"/source","value":"unknown"}]"#;
const AS_VERSION_2: &str = "--subject notes --as-version 2.0";

/// Runs `kontiki` in the cluster's directory with the arguments in `line`.
fn command(cluster: &Cluster, line: &str, input: &str) -> Output {
    let path = cluster.directory().join("input");
    fs::write(&path, input).unwrap();
    let mut command = kontiki(cluster, &line.split(' ').collect::<Vec<_>>());
    command.current_dir(cluster.directory()).stdin(File::open(path).unwrap()).output().unwrap()
}

fn run(cluster: &Cluster, line: &str, input: &str) -> String {
    expect_success(&command(cluster, line, input))
}

fn run_json(cluster: &Cluster, line: &str) -> Value {
    serde_json::from_str(&run(cluster, &format!("{line} --output json"), "")).unwrap()
}

/// Runs a command that must exit with `status`, and print `text` to one of its outputs.
#[track_caller]
fn expect(cluster: &Cluster, line: &str, input: &str, status: i32, text: &str) {
    let output = command(cluster, line, input);
    let printed = [&output.stdout[..], &output.stderr[..]].concat();
    let has_text = String::from_utf8_lossy(&printed).contains(text);
    assert!(output.status.code() == Some(status) && has_text, "{line}: {output:?}");
}

fn client(cluster: &Cluster) -> Client {
    Client::new(Options::bootstrap(&[&cluster.addresses()[0].to_string()])).unwrap()
}

/// Registers the subject `notes`, whose version 2.0 has the member `source`.
fn register_notes(cluster: &Cluster) {
    run(cluster, "schema config notes --compatibility none", "");
    run(cluster, "schema register notes - --format json --label 1.0", r#"{"type":"object"}"#);
    let second = r#"{"type":"object","required":["source"]}"#;
    run(cluster, "schema register notes - --format json --label 2.0", second);
    run(cluster, "schema converter set notes 1.0 2.0 -", ADD_SOURCE);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn schemas_are_registered_checked_and_moved_to_another_cluster() {
    let source = Cluster::launch("schema-source", 1, LaunchConfig::default()).await;
    let utf16 = format!("\u{feff}{MONEY}\r\n");
    let utf16: Vec<u8> = utf16.encode_utf16().flat_map(u16::to_le_bytes).collect();
    fs::write(source.directory().join("money.avsc"), utf16).unwrap();
    fs::write(source.directory().join("order.avsc"), ORDER).unwrap();
    // This leaves a gap in the ids, which a plain registration in the target would not have.
    run(&source, "schema register gone - --format avro", r#""int""#);
    run(&source, "schema delete gone", "");
    run(&source, "schema delete gone --permanent", "");
    let money = run_json(&source, "schema register money money.avsc");
    assert_eq!(run_json(&source, "schema lookup money money.avsc"), money);
    // By name, the referrers come before the subject that they need.
    let order = run_json(&source, "schema register a-order order.avsc --reference Money=money");
    run(&source, "schema register a-old order.avsc --reference Money=money:1", "");
    run(&source, "schema delete a-old latest", "");
    register_notes(&source);

    let renamed = MONEY.replace("cents", "amount");
    expect(&source, "schema check money - --format avro", &renamed, 4, "amount");
    expect(&source, "schema register money - --format avro", &renamed, 4, "amount");
    expect(&source, "schema check money money.avsc", "", 0, "Compatible");
    expect(&source, "schema register money -", MONEY, 2, "--format");
    let oversized = "x".repeat(3 << 20);
    expect(&source, "schema register money - --format avro", &oversized, 2, "limit of 1048576");
    expect(&source, "schema get money 2", "", 3, "money");
    assert_eq!(run(&source, "schema list", ""), "a-order\nmoney\nnotes\n");

    let export = run(&source, "schema export", "");
    let target = Cluster::launch("schema-target", 1, LaunchConfig::default()).await;
    expect(&target, "schema import -", &format!("{export}{{"), 2, "is not an entry");
    assert_eq!(run(&target, "schema list --deleted", ""), "");
    assert_eq!(run(&target, "schema import -", &export), "Imported 5 versions\n");
    expect(&target, "schema import -", &export, 4, "force");
    run(&target, "schema import - --force", &format!("\u{feff}{}", export.replace('\n', "\r\n")));
    assert_eq!(run(&target, "schema export", ""), export);
    assert_eq!(run(&target, "schema mode", ""), "READWRITE\n");
    assert_eq!(run(&target, "schema config notes", ""), "NONE\n");
    assert_eq!(run_json(&target, "schema versions a-old --deleted")[0]["deleted"], true);
    assert_eq!(run_json(&target, "schema converter list notes")[0]["to"], "2.0");
    let found = run_json(&target, &format!("schema get --id {}", order["id"]));
    let reference = json!({ "name": "Money", "subject": "money", "version": 1 });
    assert_eq!(found["schema"]["references"], json!([reference]));
    assert_eq!(run_json(&target, "schema get money")["id"], money["id"]);

    // A value that was written for the source can be decoded in the target.
    target.create_topic("orders", 1).await;
    let id = u32::try_from(order["id"].as_u64().unwrap()).unwrap();
    let producer = client(&target).producer(ProducerOptions::default()).await.unwrap();
    let value = [&[0][..], &id.to_be_bytes(), &[14]].concat();
    producer.send(NewRecord::new("orders", value)).await.unwrap().await.unwrap();
    let decoded = run(&target, "consume orders --until-end --decode", "");
    assert_eq!(decoded, "{\"sum\":{\"cents\":7}}\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_import_can_be_repeated_and_loses_nothing() {
    let source = Cluster::launch("schema-repeat-source", 1, LaunchConfig::default()).await;
    let mut request = v1::RegisterSchemaRequest::default();
    "tagged".clone_into(&mut request.subject);
    let schema = request.schema.insert(v1::Schema::default());
    schema.set_format(v1::SchemaFormat::Json);
    r#"{"type":"string","minLength":1}"#.clone_into(&mut schema.text);
    (schema.metadata, schema.rule_set) = (r#"{"a":1}"#.to_owned(), r#"{"b":2}"#.to_owned());
    client(&source).admin().register_schema(request).await.unwrap();
    run(&source, "schema config --compatibility none --normalize true", "");
    run(&source, "schema config s --normalize false", "");
    // Three versions have the same label, and the live one is the oldest.
    let labelled = "schema register s - --format avro --label 2.0";
    run(&source, "schema register s - --format avro", r#""int""#);
    for text in [r#""long""#, r#""float""#] {
        run(&source, labelled, text);
        run(&source, "schema delete s latest", "");
    }
    run(&source, labelled, r#""int""#);
    run(&source, "schema register gone - --format avro", r#""bytes""#);
    run(&source, "schema delete gone", "");
    run(&source, "schema delete gone --permanent", "");
    let in_context = concat!(
        r#"{"kind":"version","subject":":.x:s","version":1,"id":1,"#,
        r#""schema":{"format":"avro","text":"\"double\""}}"#
    );
    run(&source, "schema import - --force", in_context);
    run(&source, "schema config :.x: --compatibility full", "");
    let export = run(&source, "schema export", "");
    assert_eq!(export.matches(r#""label":"2.0""#).count(), 3, "{export}");

    let target = Cluster::launch("schema-repeat-target", 1, LaunchConfig::default()).await;
    run(&target, "schema mode --set READONLY", "");
    expect(&target, "schema import -", &export, 4, "READONLY");
    run(&target, "schema mode --reset", "");
    let broken = export.replace(r#"\"float\""#, "<float>");
    expect(&target, "schema import -", &broken, 2, "stays in the mode IMPORT");
    let register = "schema register new - --format avro --output json";
    expect(&target, register, r#""string""#, 4, "IMPORT");
    for line in ["schema import -", "schema import - --force"] {
        run(&target, line, &export);
        assert_eq!(run(&target, "schema mode", ""), "READWRITE\n");
        assert_eq!(run(&target, "schema export", ""), export);
    }
    let tagged = &run_json(&target, "schema get tagged")["schema"];
    assert_eq!([&tagged["metadata"], &tagged["rule_set"]], [r#"{"a":1}"#, r#"{"b":2}"#]);
    assert_eq!(run(&target, "schema config", ""), "NONE normalize=true\n");
    assert_eq!(run(&target, "schema config s", ""), "NONE\n");
    assert_eq!(run(&target, "schema get :.x:s", ""), "\"double\"\n");
    assert_eq!(run(&target, "schema config :.x:s", ""), "FULL\n");
    assert_eq!(run(&target, "schema mode :.x:s", ""), "READWRITE\n");
    let new: Value = serde_json::from_str(&run(&target, register, r#""string""#)).unwrap();
    assert_eq!(new["id"], 6, "5 was the id of a permanently deleted schema");

    let lenient = Cluster::launch("schema-repeat-lenient", 1, LaunchConfig::default()).await;
    let repeated = export.replace(r#"\"float\""#, r#"[\"float\",\"float\"]"#);
    expect(&lenient, "schema import -", &repeated, 0, "is imported, but is not a valid schema");

    // A registry that has subjects keeps its settings, and so does a subject with its own.
    run(&target, "schema config --reset", "");
    run(&target, "schema config s --compatibility backward", "");
    run(&target, "schema import - --force", &export);
    for (subject, expected) in
        [("new", "BACKWARD"), ("s", "BACKWARD"), ("tagged", "NONE normalize=true")]
    {
        assert_eq!(run(&target, &format!("schema config {subject}"), "").trim_end(), expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_reader_gets_its_version_or_the_reason() {
    let cluster = Cluster::launch("schema-readers", 1, LaunchConfig::default()).await;
    register_notes(&cluster);
    let create = "topic create t --partitions 1 --set cleanup_policy=compact --set lookups=true";
    run(&cluster, create, "");
    run(&cluster, "queue create q", "");
    for (key, value) in [("a", "{}"), ("b", r#"{"version":"0.9"}"#)] {
        run(&cluster, "produce t --key-separator =", &format!("{key}={value}"));
        run(&cluster, "queue send q", value);
        run(&cluster, "event append s --type Noted", value);
    }
    let (converted, reason) = (r#"{"source":"unknown"}"#, "No converter found from 0.9 to 2.0");
    for line in [
        "consume t --until-end",
        "consume t --group g --from earliest --count 2",
        "subscribe t --from earliest --count 2",
        "topic list-keys t --values",
        "queue peek q",
        "queue receive q --count 2",
        "event read s",
        "event subscribe s --count 2",
    ] {
        let output = command(&cluster, &format!("{line} {AS_VERSION_2}"), "");
        let printed = expect_success(&output);
        assert!(printed.contains(converted) && printed.contains(r#""0.9""#), "{line}: {printed}");
        let warnings = String::from_utf8_lossy(&output.stderr);
        assert!(printed.contains(reason) || warnings.contains(reason), "{line}: {output:?}");
    }
    expect(&cluster, &format!("topic get t a {AS_VERSION_2}"), "", 0, converted);
    expect(&cluster, "consume t --until-end --subject other --as-version 2.0", "", 3, "other");

    let stored = client(&cluster);
    let converting = stored.converting("notes", "2.0");
    for (client, first, has_error) in [(&converting, converted, true), (&stored, "{}", false)] {
        let mut consumer = client.consumer(ConsumerOptions::default()).unwrap();
        consumer.assign("t", 0, Position::Earliest).await.unwrap();
        let mut records = Vec::new();
        while records.len() < 2 {
            records.extend(consumer.next().await.unwrap().records);
        }
        assert_eq!(records[0].value.as_deref(), Some(first.as_bytes()));
        assert_eq!(records[0].conversion_error(), None);
        assert_eq!(records[1].conversion_error().is_some(), has_error);
        let request = v1::PeekRequest {
            queue: "q".to_owned(),
            from: 0,
            max_messages: 2,
            ..Default::default()
        };
        let peeked = client.admin().peek(request).await.unwrap().messages.remove(1);
        assert_eq!(peeked.message.unwrap().conversion_error().is_some(), has_error);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn handlers_get_only_converted_messages() {
    let cluster = Cluster::launch("schema-handlers", 1, LaunchConfig::default()).await;
    register_notes(&cluster);
    for queue in ["worked", "processed"] {
        run(&cluster, &format!("queue create {queue}"), "");
        run(&cluster, &format!("queue send {queue}"), r#"{"version":"0.9"}"#);
        run(&cluster, &format!("queue send {queue}"), "{}");
    }
    let converting = client(&cluster).converting("notes", "2.0");
    let (stop, stopped) = tokio::sync::watch::channel(false);
    let work = |message: v1::IncomingMessage| {
        stop.send_replace(true);
        let is_converted = message.conversion_error().is_none();
        std::future::ready(if is_converted { Verdict::Acknowledge } else { Verdict::Reject })
    };
    let options = WorkerOptions { concurrency: 1, ..WorkerOptions::default() };
    let summary = Box::pin(converting.work("worked", options, stopped, work)).await.unwrap();
    let has_retried = summary.retried > 0;
    assert_eq!((summary.acknowledged, summary.rejected, has_retried), (1, 0, true), "{summary:?}");

    let processor = converting.queue_processor("processed", WorkerOptions::default()).unwrap();
    let step = Box::pin(processor.step(|_, unit| std::future::ready(Ok(unit)))).await.unwrap();
    assert!(format!("{step:?}").contains("No converter found from 0.9 to 2.0"), "{step:?}");

    run(&cluster, "topic create input --partitions 1", "");
    run(&cluster, "produce input", "{}\n{\"version\":\"0.9\"}\n{}\n");
    let options = kontiki_client::GroupOptions::new("notes", &["input"]);
    let mut processor = Box::pin(converting.topic_processor(options)).await.unwrap();
    for expected in ["Committed", "partition 0 offset 1: "] {
        let step = processor.step(|fetched, unit| {
            assert_eq!(fetched.records.len(), 1, "only the first record precedes the failure");
            std::future::ready(Ok(unit))
        });
        let step = Box::pin(step).await.unwrap();
        assert!(format!("{step:?}").contains(expected), "{step:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idempotent_producer_continues_after_a_refused_batch() {
    let cluster = Cluster::launch("schema-refusal", 1, LaunchConfig::default()).await;
    run(&cluster, "schema register numbers - --format json", r#"{"type":"integer"}"#);
    run(&cluster, "topic create t --partitions 1 --set schema_subject=numbers", "");
    let options = ProducerOptions { idempotent: true, ..ProducerOptions::default() };
    let producer = client(&cluster).producer(options).await.unwrap();
    for (value, expected) in [
        ("1", Ok(Some(0))),
        ("{}", Err((SCHEMA_VIOLATION, true))),
        ("[]", Err((SCHEMA_VIOLATION, true))),
        ("2", Ok(Some(1))),
    ] {
        let result = producer.send(NewRecord::new("t", value)).await.unwrap().await;
        let result = result.map_err(|error| (error.code, error.surely_not_done()));
        assert_eq!(result.map(|delivered| delivered.offset), expected, "{value}");
    }
}
