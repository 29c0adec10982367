//! Tests the checks of the registry.

use super::super::sample::Sample;
use super::*;
use crate::history::schemas::Version;
use crate::history::{OpRejection, Outcome};

/// Registers schemas, given as ids and fields, as the versions from 1 on.
fn registered(subject: &str, schemas: &[(u32, u32)]) -> Sample {
    (1..).zip(schemas).fold(Sample::default(), |sample, (number, &(id, fields))| {
        let schema = Schema { title: 1, fields };
        let call = Call::Register { subject: subject.to_owned(), schema, id: 0 };
        sample.ok(call, Response::Registered(Version { number, id }))
    })
}

fn described(sample: Sample, subject: &str, versions: &[(u32, u32)]) -> Sample {
    let live = versions.iter().map(|&(number, id)| Version { number, id }).collect();
    sample.ok(Call::Describe(subject.to_owned()), Response::Versions(live))
}

fn delete(version: Option<u32>, is_permanent: bool) -> Call {
    Call::Delete { subject: "s".to_owned(), version, is_permanent }
}

#[test]
fn an_id_names_one_schema() {
    let read = |fields| {
        let schema = Schema { title: 1, fields };
        registered("s", &[(7, 1), (8, 3), (7, 1)]).ok(Call::Get(7), Response::Schema(schema))
    };
    read(1).passes(&SCHEMA_IDS_UNIQUE);
    read(3).fails(&SCHEMA_IDS_UNIQUE, "id 7 names both");
    registered("s", &[(7, 1), (7, 3)]).fails(&SCHEMA_IDS_UNIQUE, "id 7 names both");
}

#[test]
fn a_subject_lists_each_version_that_nobody_deleted() {
    let one = || registered("s", &[(7, 1)]);
    described(one(), "s", &[(1, 7)]).passes(&SCHEMAS_FOUND);
    described(one(), "other", &[]).passes(&SCHEMAS_FOUND);
    described(one().unknown(delete(None, false)), "s", &[]).passes(&SCHEMAS_FOUND);
    let rejected = Outcome::Rejected(OpRejection { kind: String::new(), text: String::new() });
    for wrong in [
        described(one(), "s", &[(1, 8)]),
        described(one().unknown(delete(Some(2), false)), "s", &[]),
        described(one().with(delete(None, false), rejected), "s", &[]),
        described(one(), "s", &[]).unknown(delete(None, false)),
    ] {
        wrong.fails(&SCHEMAS_FOUND, "does not find");
    }
}

#[test]
fn only_a_permanent_deletion_or_a_concurrent_read_misses_an_id() {
    let missed = |sample: Sample| sample.ok(Call::Get(7), Response::Missing);
    let hidden = registered("s", &[(7, 1)]).unknown(delete(Some(1), false));
    missed(hidden.clone()).fails(&SCHEMAS_FOUND, "Get(7)");
    missed(hidden.unknown(delete(Some(1), true))).passes(&SCHEMAS_FOUND);
    let mut sample = missed(registered("s", &[(7, 1)]));
    sample.fails(&SCHEMAS_FOUND, "Get(7)");
    sample.0.history.ops[1].invoked = 5;
    sample.passes(&SCHEMAS_FOUND);
}

#[test]
fn a_live_version_has_the_fields_of_the_one_before() {
    let listed = |subject: &str, live: &[(u32, u32)]| {
        described(registered(subject, &[(7, 0b001), (8, 0b011), (9, 0b101)]), subject, live)
    };
    listed("s", &[(1, 7), (3, 9), (4, 10)]).passes(&SCHEMAS_COMPATIBLE);
    listed(IMPORT_SUBJECT, &[(2, 8), (3, 9)]).passes(&SCHEMAS_COMPATIBLE);
    listed("s", &[(1, 7), (2, 8), (3, 9)]).fails(&SCHEMAS_COMPATIBLE, "version 3 of s lacks");
}
