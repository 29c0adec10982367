//! The schema registry, through a session.

mod cluster;
mod registering;
mod rights;

use crate::schemas::{
    Compatibility, ConfigChange, Converter, Definition, Format, Mode, Reference, Registration,
    Version,
};
use crate::{Code, Error, Session};

/// Returns an Avro record with fields such as `a:int`, or `a:int=0` with a default.
fn record(name: &str, fields: &[&str]) -> Definition {
    let field = |field: &&str| {
        let (name, rest) = field.split_once(':').expect("a field has a type");
        match rest.split_once('=') {
            Some((kind, value)) => {
                format!(r#"{{"name":"{name}","type":"{kind}","default":{value}}}"#)
            }
            None => format!(r#"{{"name":"{name}","type":"{rest}"}}"#),
        }
    };
    let fields = fields.iter().map(field).collect::<Vec<_>>().join(",");
    let text = format!(r#"{{"type":"record","name":"{name}","fields":[{fields}]}}"#);
    Definition::new(Format::Avro, text)
}

fn order(fields: &[&str]) -> Definition {
    record("Order", fields)
}

/// Returns a record that contains the record `used`, which is registered under that subject.
fn using(name: &str, used: &str, version: u32) -> Definition {
    let references = vec![Reference { name: used.to_owned(), subject: used.to_owned(), version }];
    Definition { references, ..record(name, &[format!("part:{used}").as_str()]) }
}

fn converter(patch: &str) -> Converter {
    Converter { from: "1.0".to_owned(), to: "2.0".to_owned(), patch: patch.to_owned() }
}

fn level(compatibility: Compatibility) -> ConfigChange {
    ConfigChange { compatibility: Some(Some(compatibility)), ..ConfigChange::default() }
}

fn mode(mode: Mode) -> ConfigChange {
    ConfigChange { mode: Some(Some(mode)), ..ConfigChange::default() }
}

async fn register(session: &Session, subject: &str, schema: Definition) -> Result<Version, Error> {
    session.register_schema(Registration::new(subject, schema)).await
}

async fn purge(session: &Session, subject: &str) {
    for is_permanent in [false, true] {
        session.delete_schemas(subject, None, is_permanent).await.expect("the subject is unused");
    }
}

fn code<T>(result: Result<T, Error>) -> Option<Code> {
    result.err().map(|error| error.code)
}
