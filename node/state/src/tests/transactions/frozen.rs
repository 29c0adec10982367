//! Byte-exact tests of the commands, replies and rows of transactions. Add cases, but never edit
//! them.

use std::fmt::Write as _;

use super::*;
use crate::tests::frozen::{compare, hex};

/// Returns steps that use every variant, and leave every type of row in every state.
fn steps(settle: Write) -> Vec<Step> {
    let (key_name, producer) = (Some("b".to_owned()), identity(10, 0));
    let participants = vec![participant(1, true, true), participant(2, false, true)];
    let writes = vec![produce(LOG, 101), send(102), settle, offset(0, 42), key("b")];
    vec![
        execute(id(1), vec![produce(LOG, 101), send(102), key("a")]),
        execute(id(1), vec![key("a")]),
        Step::Begin {
            id: id(2),
            deadline_ms: DEADLINE_MS,
            participants,
            key: key_name,
            open_max: 9,
        },
        stage(id(2), 0, writes),
        prepare(id(2)),
        decide(id(2), Abort, Decider::Timeout),
        begin(id(3)),
        stage(id(3), 0, vec![send(103)]),
        decide(id(3), Commit, Decider::Proposer),
        finish(id(3), Commit, Phase::Outputs),
        finish(id(3), Commit, Phase::All),
        Step::Complete(id(3)),
        decide(id(3), Abort, Decider::Client),
        init("tx", None, 10),
        enlist("tx", producer, Some(id(4))),
        stage_kafka(id(4), vec![open(LOG, producer), offset(1, 43)]),
        end("tx", producer, Commit, true),
        init("other", Some(producer), 11),
        Step::Expire(100),
    ]
}

#[test]
fn commands_replies_and_rows_are_frozen() {
    let mut fixture = Fixture::new();
    let (mut commands, mut replies, mut rows) = (String::new(), String::new(), String::new());
    for step in steps(fixture.lease()) {
        let command = shard::Command::from(Command { steps: vec![step.clone()] });
        assert_eq!(shard::Command::decode(&command.encode()).as_ref(), Ok(&command));
        writeln!(commands, "{}", hex(&command.encode())).unwrap();
        let outcome = Ok(shard::Reply::Transaction(fixture.apply(vec![step])));
        writeln!(replies, "{}", hex(&shard::encode_outcome(&outcome))).unwrap();
    }
    fixture.shard.write();
    for (row_key, value) in fixture.shard.rows.all() {
        if keys::row_of(&row_key).is_some() {
            writeln!(rows, "{}", [hex(&row_key), hex(&value)].join(" ").trim_end()).unwrap();
        }
    }
    let got = [commands, replies, rows].join("\n");
    compare("transactions", &got, include_str!("frozen_8.txt"));
}
