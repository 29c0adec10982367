//! Tests of every routing error: its cause and its message.

use super::{bind, table};
use crate::limits::{ARGUMENTS_MAX, BINDINGS_MAX};
use crate::{Binding, Declaration, Error, Kind, Pattern, QueueId, RouteOutput, Syntax, Table};

fn bind_error(table: &mut Table, binding: &Binding<'_>) -> String {
    let before = table.bindings_len();
    let message = table.bind(binding).unwrap_err().to_string();
    assert_eq!(table.bindings_len(), before, "a rejected binding must not change the table");
    assert!(!table.unbind(binding), "a rejected binding cannot be unbound");
    message
}

#[test]
fn unknown_exchanges_are_rejected() {
    let mut table = table("t", Kind::Topic);
    let message = "exchange \"missing\" does not exist: declare it first";
    assert_eq!(bind_error(&mut table, &Binding::to_queue("missing", QueueId(1), "")), message);
    assert_eq!(bind_error(&mut table, &Binding::to_exchange("t", "missing", "")), message);
    let mut output = RouteOutput::new();
    bind(&mut table, "t", 1, "#");
    assert!(table.route("t", "", &(), &mut output).unwrap());
    let error = table.route("missing", "", &(), &mut output).unwrap_err();
    assert_eq!(error.to_string(), message);
    assert!(!output.is_routed(), "the previous result must be cleared");
    assert_eq!(table.set_alternate("missing", None).unwrap_err().to_string(), message);
}

#[test]
fn default_exchange_is_rejected() {
    let message = "the default exchange \"\" routes by queue name and cannot be declared, deleted, \
                   bound, used in routing or set as an alternate exchange: use a named exchange";
    let mut table = table("t", Kind::Topic);
    assert_eq!(bind_error(&mut table, &Binding::to_queue("", QueueId(1), "")), message);
    assert_eq!(bind_error(&mut table, &Binding::to_exchange("t", "", "")), message);
    assert_eq!(table.delete_exchange("").unwrap_err().to_string(), message);
    let error = table.declare_exchange("", Declaration::new(Kind::Direct)).unwrap_err();
    assert_eq!(error.to_string(), message);
    let alternate = Declaration::new(Kind::Direct).with_alternate("");
    assert_eq!(table.declare_exchange("d", alternate), Err(Error::DefaultExchange));
    assert_eq!(table.set_alternate("t", Some("")), Err(Error::DefaultExchange));
    assert_eq!(table.route("", "q", &(), &mut RouteOutput::new()), Err(Error::DefaultExchange));
}

#[test]
fn inequivalent_redeclaration_is_rejected() {
    let mut table = Table::new(1);
    let first = Declaration { internal: true, ..Declaration::new(Kind::Topic) };
    table.declare_exchange("t", first.clone()).unwrap();
    let mut declare_error = |declaration| {
        let error = table.declare_exchange("t", declaration).unwrap_err().to_string();
        assert_eq!(table.exchange("t"), Some(&first));
        error
    };
    let end = "declare it with the same properties, or delete it first";
    let hash = Kind::ConsistentHash { header: Some("h".into()) };
    assert_eq!(
        declare_error(Declaration { kind: hash, ..first.clone() }),
        format!(
            "exchange \"t\" already exists with kind topic, not consistent-hash of header \"h\": \
             {end}"
        )
    );
    assert_eq!(
        declare_error(Declaration { internal: false, ..first.clone() }),
        format!("exchange \"t\" already exists with internal true, not false: {end}")
    );
    assert_eq!(
        declare_error(first.clone().with_alternate("u")),
        format!("exchange \"t\" already exists with alternate exchange none, not \"u\": {end}")
    );
}

#[test]
fn overlong_names_and_keys_are_rejected() {
    let mut table = table("t", Kind::Topic);
    let long = "é".repeat(128);
    let name = "é".repeat(513);
    let of_name = format!("{:?}... of 1026 bytes exceeds the limit of 1024 bytes", &name[..48]);
    let fits = "e".repeat(255);
    let ending = format!("{:?}... of 256 bytes exceeds the limit of 255 bytes", &long[..48]);
    let binding = Binding::to_queue("t", QueueId(1), &long);
    assert_eq!(bind_error(&mut table, &binding), format!("binding key {ending}"));
    let error = Pattern::compile(&long, Syntax::Amqp).unwrap_err();
    assert_eq!(error.to_string(), format!("pattern {ending}"));
    let error = table.declare_exchange(&name, Declaration::new(Kind::Direct)).unwrap_err();
    assert_eq!(error.to_string(), format!("exchange name {of_name}"));
    let declaration = Declaration::new(Kind::Direct).with_alternate(&name);
    let error = table.declare_exchange("d", declaration).unwrap_err();
    assert_eq!(error.to_string(), format!("alternate exchange name {of_name}"));
    let error = table.set_alternate("t", Some(&name)).unwrap_err();
    assert_eq!(error.to_string(), format!("alternate exchange name {of_name}"));
    let hash = Kind::ConsistentHash { header: Some(long.as_str().into()) };
    let error = table.declare_exchange("d", Declaration::new(hash)).unwrap_err();
    assert_eq!(error.to_string(), format!("hash header name {ending}"));
    let error = table.route("t", &long, &(), &mut RouteOutput::new()).unwrap_err();
    assert_eq!(error.to_string(), format!("routing key {ending}"));
    let error = table.route(&name, "", &(), &mut RouteOutput::new()).unwrap_err();
    assert_eq!(error.to_string(), format!("exchange name {of_name}"));

    bind(&mut table, "t", 1, &fits);
    table.route("t", &fits, &(), &mut RouteOutput::new()).unwrap();
    table.declare_exchange(&fits, Declaration::new(Kind::Direct)).unwrap();
}

#[test]
fn invalid_patterns_are_rejected() {
    let mut table = table("t", Kind::Topic);
    let long = ["*"; 128].join(".");
    assert!(Pattern::compile(&long[2..], Syntax::Amqp).is_ok());
    assert!(Pattern::compile(&long, Syntax::Amqp).is_ok());
    let long = ".".repeat(128);
    let message = format!(
        "pattern {long:?} of 129 words exceeds the limit of 128 words: use # to match several words"
    );
    assert_eq!(bind_error(&mut table, &Binding::to_queue("t", QueueId(1), &long)), message);
    let binding = |pattern| Binding::to_queue("t", QueueId(1), pattern).with_syntax(Syntax::Nats);
    assert_eq!(
        bind_error(&mut table, &binding("a.>.b")),
        "invalid pattern \"a.>.b\": `>` must be the last word; use `*` to match one word elsewhere"
    );
    for pattern in ["", "a.", ".a", "a..b", "a.."] {
        assert_eq!(
            bind_error(&mut table, &binding(pattern)),
            format!(
                "invalid pattern {pattern:?}: empty word; remove the extra dot, or use `*` to \
                 match any word"
            )
        );
    }
}

#[test]
fn invalid_arguments_are_rejected() {
    let mut table = table("h", Kind::Headers);
    let binding = Binding::to_queue("h", QueueId(1), "");
    for mode in [&b"most"[..], b"", b"ALL"] {
        assert_eq!(
            bind_error(&mut table, &binding.with_arguments(&[("x-match", Some(mode))])),
            "invalid argument \"x-match\" in a binding of exchange \"h\": must be all (the \
             default), any, all-with-x or any-with-x"
        );
    }
    assert_eq!(
        bind_error(
            &mut table,
            &binding.with_arguments(&[("a", None), ("b", None), ("a", Some(b"1"))])
        ),
        "invalid argument \"a\" in a binding of exchange \"h\": must not be specified more than \
         once"
    );
    let name = "n".repeat(256);
    assert_eq!(
        bind_error(&mut table, &binding.with_arguments(&[(&name, None)])),
        "argument name \"nnnnnnnnnnnnnnnnnnnnnnnn\"... of 256 bytes exceeds the limit of 255 bytes"
    );
    assert_eq!(
        bind_error(&mut table, &binding.with_arguments(&[("a", Some(&[0; 4097]))])),
        "value of argument \"a\"... of 4097 bytes exceeds the limit of 4096 bytes"
    );
    let names: Vec<String> = (0..=ARGUMENTS_MAX).map(|index| index.to_string()).collect();
    let many: Vec<(&str, Option<&[u8]>)> = names.iter().map(|name| (name.as_str(), None)).collect();
    assert_eq!(
        bind_error(&mut table, &binding.with_arguments(&many)),
        "too many arguments (65) in a binding of exchange \"h\": the limit is 64; split them \
         across several bindings"
    );
    table.bind(&binding.with_arguments(&many[1..])).unwrap();
}

#[test]
fn invalid_weights_are_rejected() {
    let mut table = table("r", Kind::ConsistentHash { header: None });
    for key in ["", "0", "1001", "-1", "+1", "1.5", "ten", "65537", " 1"] {
        assert_eq!(
            bind_error(&mut table, &Binding::to_queue("r", QueueId(1), key)),
            format!(
                "invalid binding key {key:?} for consistent-hash exchange \"r\": the key is the \
                 weight and must be an integer from 1 to 1000"
            )
        );
    }
    bind(&mut table, "r", 1, "1");
    bind(&mut table, "r", 1, "1000");
}

#[test]
fn full_table_error_names_the_limit() {
    // Filling a table would take too long, so this checks only the message format.
    let error = Error::TooMany {
        what: "too many bindings to add \"k\" to exchange \"t\"".to_owned(),
        limit: BINDINGS_MAX,
        advice: "remove unused bindings",
    };
    assert_eq!(
        error.to_string(),
        "too many bindings to add \"k\" to exchange \"t\": the limit is 16777216; remove unused \
         bindings"
    );
}
