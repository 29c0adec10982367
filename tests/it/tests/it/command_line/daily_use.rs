//! Tests profiles, confirmation, schemas in `produce` and the common flags, on one shared node.

use std::fs;
use std::process::Command;

use kontiki_it::{Cluster, LaunchConfig, process};

/// Runs shell commands in the cluster's directory, where `$K` is the program.
struct Shell(Cluster);

impl Shell {
    /// Asserts the exit status and a part of the output, and returns both outputs.
    #[track_caller]
    fn expect(&self, script: &str, status: i32, text: &str) -> String {
        let mut shell = Command::new("sh");
        shell.args(["-ec", script]).current_dir(self.0.directory());
        for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("KONTIKI_")) {
            shell.env_remove(name);
        }
        shell.env("K", process::binary()).env("NODE", self.0.addresses()[0].to_string());
        shell.env("XDG_CONFIG_HOME", self.0.directory()).env("SHELL", "/bin/sh");
        let output = shell.output().unwrap();
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        let is_expected = output.status.code() == Some(status) && printed.contains(text);
        assert!(is_expected, "{script}: {}: {printed}", output.status);
        printed
    }

    #[track_caller]
    fn run(&self, script: &str) -> String {
        self.expect(script, 0, "")
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.0.directory().join(name), text).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_work_through_a_profile() {
    let shell = Shell(Cluster::launch("daily-use", 1, LaunchConfig::default()).await);
    shell.run("KONTIKI_USER=unstored $K profile create prod --bootstrap $NODE --confirm");
    shell.run("$K profile use prod");
    destructive_commands_need_confirmation(&shell);
    profiles_are_selected_and_changed(&shell);
    records_are_encoded(&shell);
    the_version_flag_selects_a_version(&shell);
    input_is_split_as_asked(&shell);
    dry_runs_and_descriptions_are_clear(&shell);
    shell.run("$K profile delete prod");
    assert_eq!(shell.run("$K profile list --output json"), "[]\n");
}

fn destructive_commands_need_confirmation(shell: &Shell) {
    shell.run("$K queue create jobs; $K queue send jobs a");
    shell.expect("echo y | $K queue purge jobs", 4, "add --yes");
    let in_terminal = "script -qec '\"$K\" queue purge jobs' /dev/null";
    shell.expect(&format!("echo | {in_terminal}"), 4, "Profile prod: `kontiki queue purge jobs`");
    shell.expect(&format!("echo y | {in_terminal}"), 0, "Purged 1 message");
    shell.run("$K queue purge jobs --yes");
    shell.expect("KONTIKI_BOOTSTRAP=$NODE $K queue purge jobs", 4, "add --yes");
    // A command with another address gets nothing from the default profile.
    shell.run("$K profile create other --bootstrap unused.invalid:1 --user ann --confirm");
    shell.run("$K profile use other; KONTIKI_BOOTSTRAP=$NODE $K queue purge jobs");
    shell.expect("KONTIKI_PROFILE=other $K queue list --bootstrap $NODE", 2, "not an address of");
    shell.run("$K profile use prod; $K profile delete other");
}

fn profiles_are_selected_and_changed(shell: &Shell) {
    shell.expect("KONTIKI_BOOTSTRAP=, KONTIKI_USER=other $K --profile prod queue list", 0, "jobs");
    shell.run("mkdir backups; KONTIKI_PROFILE=typo $K backup list backups");
    shell.expect("KONTIKI_PROFILE=typo $K queue list", 2, "\"typo\" does not exist");
    shell.expect("$K profile create prod --bootstrap $NODE", 4, "exists");
    shell.run("$K profile alter prod --user ann --password-file absent");
    shell.expect("$K queue list", 2, "/absent");
    shell.run("$K profile alter prod --reset confirm --reset user --reset password_file");
}

fn records_are_encoded(shell: &Shell) {
    shell.write(
        "m.avsc",
        r#"{"type":"record","name":"M","fields":[{"name":"cents","type":"int"}]}"#,
    );
    shell.write("o.avsc", r#"{"type":"record","name":"O","fields":[{"name":"sum","type":"M"}]}"#);
    shell.write("key.avsc", r#""string""#);
    shell.write("p.proto", "syntax = \"proto3\"; message A {} message B { int32 n = 1; }");
    shell.write("good", "ann={\"sum\": {\"cents\": 5}}\n");
    shell.write("bad", "{\"sum\": {\"cents\": 6}}\n\n{\"sum\": {\"cents\": true}}\n");
    shell.run(
        "$K schema register money m.avsc; $K schema register order o.avsc --reference M=money
         $K schema register key key.avsc; $K schema register notes-value p.proto
         $K topic create orders --set schema_subject=order; $K topic create notes",
    );
    assert!(shell.expect("$K produce orders --schema order:1 <bad", 2, "line 3").contains("cents"));
    shell.run("$K produce orders --encode --key-schema key --key-separator = <good");
    let stored = shell.run("$K consume orders --until-end --key-separator =");
    assert_eq!(stored, "\0\0\0\0\x03\x06ann=\0\0\0\0\x02\x0a\n");
    shell.write("notes", "{\"value\": {\"n\": 7}}\n{\"key\": \"tombstone\"}\n");
    shell.run("$K produce notes --encode --message-type B --input json <notes");
    assert_eq!(shell.run("$K consume notes --until-end --decode"), "{\"n\":7}\n\n");
}

fn the_version_flag_selects_a_version(shell: &Shell) {
    shell.run("echo '\"bytes\"' | $K schema register key - --format avro");
    shell.expect("$K schema get key --version 1", 0, "string");
    shell.expect("$K schema delete key --version 1", 0, "deleted version 1 of");
}

fn input_is_split_as_asked(shell: &Shell) {
    shell.write("two", "a\nb\n");
    shell.run(
        "$K queue send jobs <two; $K publish '' --key jobs --input whole <two
         $K queue send jobs --input lines --deduplication-id x <two; $K publish '' --key jobs <two",
    );
    let page = shell.run("$K queue peek jobs --output json");
    let page: serde_json::Value = serde_json::from_str(&page).unwrap();
    let bodies = Vec::from_iter(page["messages"].as_array().unwrap().iter().map(|it| &it["body"]));
    assert_eq!(bodies, ["a\nb\n", "a\nb\n", "a", "b", "a", "b"]);
    shell.run("$K queue create many; seq 600 | $K publish '' --key many | true");
    shell.run("seq 600 | $K queue send many --input lines | true");
    shell.expect("$K queue purge many", 0, "1200 messages");
    shell.write("long", &format!("{}\n", "x".repeat(10_000)).repeat(150));
    shell.run("$K queue create small --set message_bytes_max=35000");
    shell.run("$K topic create narrow --set message_bytes_max=35000");
    shell.expect("$K produce narrow <long", 0, "150 records");
    for queue in ["many", "small"] {
        shell.run(&format!("$K queue send {queue} --input lines <long"));
        shell.run(&format!("$K publish '' --key {queue} <long"));
        shell.expect(&format!("$K queue purge {queue}"), 0, "300 messages");
    }
}

fn dry_runs_and_descriptions_are_clear(shell: &Shell) {
    shell.expect(
        "$K group reset g --topic notes --from latest --dry-run",
        0,
        "nothing was changed",
    );
    // Only a group that has had members is expected to read all partitions of its topics.
    shell.run("$K topic create pair --partitions 2; $K consume notes --group g --until-end");
    shell.run("$K group reset g --topic pair --partition 0 --from earliest");
    shell.expect("$K group reset g --from latest --output json", 0, "\"partition\": 1");
    shell.run("$K group describe g --output json >saved");
    let reset = shell.expect("$K group reset g --from-file saved --partition 1", 0, "no effect");
    assert_eq!(reset.matches("pair").count(), 2, "{reset}");
    shell.expect("$K queue alter jobs --set attempts_max=3 --dry-run", 0, "nothing was changed");
    shell.run("$K queue alter jobs --set lease_ms=5s --set length_max=9");
    let short = shell.expect("script -qec '\"$K\" queue describe jobs' /dev/null", 0, "lease_ms");
    assert!(!short.contains("attempts_max") && !short.contains("durability"), "{short}");
    let long = shell.expect("$K queue describe jobs", 0, "attempts_max");
    assert!(short.contains("6 of 9") && !long.contains("counted_"), "{short}{long}");
    assert!(short.lines().nth(3).unwrap().starts_with("available"), "{short}");
    let tables = long.split("\n\n").filter_map(|table| table.split(' ').next());
    assert_eq!(Vec::from_iter(tables), ["jobs", "SETTING", "MESSAGES", "PROCESSING"]);
    shell.run("echo 1 | $K event append s --type First; echo 2 | $K event append s --type Last");
    shell.expect("$K event read s --from earliest --count 1", 0, "First");
    shell.expect("$K event subscribe s --from earliest --count 1", 0, "First");
    shell.expect("$K event read s --from latest --backward --count 1", 0, "Last");
}
