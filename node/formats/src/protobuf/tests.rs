//! Tests of Protobuf parsing, printing, compatibility and validation.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use prost::Message;
use prost_reflect::DescriptorPool;
use prost_types::FileDescriptorProto;

use super::Protobuf;
use crate::binary::JsonForm::Standard;
use crate::dependency::Dependency;

const PROTO3: &str = r#"syntax = "proto3";
package shop.v1;

import "google/protobuf/timestamp.proto";
import "confluent/meta.proto";

option java_package = "a\"\\é\001";

message Order {
  reserved 20, 30 to max;
  reserved "old";

  option deprecated = true;

  int64 id = 2 [(confluent.field_meta) = {
    params: [
      {
        key: "a",
        value: "1"
      },
      {
        key: "b"
      }
    ],
    tags: [
      "PII"
    ]
  }];
  optional string note = 1 [
    json_name = "n",
    deprecated = true
  ];

  message Line {
    repeated sint32 sizes = 1;
    Order parent = 2;
  }

  map<string, Line> lines = 3;
  google.protobuf.Timestamp at = 4;

  oneof payment {
    State state = 5;
    bytes token = 6;
  }

  message Empty {}
}
enum State {
  option allow_alias = true;
  NEW = 0;
  PAID = 2;
  DONE = 2;
  OPEN = -1 [deprecated = true];
}

service Shop {
  rpc Get (Order) returns (stream Order.Line);
  rpc Put (stream Order) returns (Order) {
    option deprecated = true;
  };
}
"#;

const PROTO2: &str = r#"syntax = "proto2";

import public "google/protobuf/descriptor.proto";

option (limit) = -1e999;
option (tags) = "b";
option (tags) = "a";

message M {
  required int32 id = 1 [default = -5];
  optional bytes raw = 2 [default = "\377\000a"];
  optional float ratio = 3 [default = -inf];
  optional E e = 4 [default = B];
  repeated group Item = 5 {
    required string name = 1;
  }

  oneof choice {
    .string text = 6;
  }

  extensions 100 to 199;

  enum E {
    A = 1;
    B = 2;
  }
}
message string {}

extend M {
  optional fixed32 extra = 100;
}
extend google.protobuf.FileOptions {
  optional double limit = 5000;
  repeated string tags = 5001;
}
"#;

fn parse(text: &str) -> Protobuf {
    Protobuf::parse(text, &[]).unwrap()
}

/// Bypasses `catch_unwind`, so that a panic in a library fails the test.
fn refusal(text: &str, dependencies: &[Dependency<'_>]) -> String {
    Protobuf::build(text, dependencies).map(|schema| schema.canonical).unwrap_err()
}

fn proto3(body: &str) -> String {
    format!("syntax = 'proto3'; {body}")
}

#[test]
fn canonical_text_is_the_same_for_all_spellings() {
    for text in [PROTO3, PROTO2] {
        let schema = parse(text);
        assert_eq!(schema.canonical(), text);
        let respaced = text.replace(";\n", " ; /* { */ // \"\r\n");
        for spelling in [respaced, schema.serialized().unwrap()] {
            let other = parse(&spelling);
            assert_eq!(other.canonical(), text);
            assert_eq!(other.file.file_descriptor_proto(), schema.file.file_descriptor_proto());
        }
        let normalized = parse(&schema.normalized());
        assert_eq!(normalized.normalized(), schema.normalized());
        assert_eq!(normalized.can_read(&schema), []);
    }
}

#[test]
fn normalization_sorts_fields_and_qualifies_names() {
    let schema = parse(&proto3("package p; message M { M b = 2; int32 a = 1; }"));
    let body = "message M {\n  int32 a = 1;\n  .p.M b = 2;\n}\n";
    assert_eq!(schema.normalized(), format!("syntax = \"proto3\";\npackage p;\n\n{body}"));
}

#[test]
fn option_statements_are_sorted_by_name() {
    let schema = parse("option java_package = 'j'; option go_package = 'g';");
    let options = "option go_package = \"g\";\noption java_package = \"j\";\n";
    assert!(schema.canonical().ends_with(options), "{}", schema.canonical());
}

#[test]
fn undeclared_options_are_kept_as_text() {
    let options = [
        "(a) = true",
        "(b.c).d = -1",
        "(e) = 1.5",
        "(f) = \"x\\n\"",
        "(g) = { h : 1 }",
        "(i) = 2",
        "(j) = -1e999",
        "(k) = K",
    ];
    let [file, message, field, oneof, body, value, service, method] = options;
    let text = proto3(&format!(
        "package p; option {file};
         message M {{
           option {message}; int32 x = 1 [{field}]; oneof o {{ option {oneof}; int32 y = 2; }}
           enum E {{ option {body}; V = 0 [{value}]; }}
         }}
         service S {{ option {service}; rpc R(M) returns (M) {{ option {method}; }} }}"
    ));
    let schema = parse(&text);
    for option in options {
        assert_eq!(schema.canonical().matches(option).count(), 1, "{}", schema.canonical());
        assert!(schema.normalized().contains(option), "{option}");
    }
    assert_eq!(parse(schema.canonical()).canonical(), schema.canonical());
    Protobuf::parse("import 'm';", &[Dependency { name: "m", text: &text }]).unwrap();
}

#[test]
fn a_single_extension_number_can_have_options() {
    let schema = parse(
        "message M { extensions 5 [verification = UNVERIFIED];
         optional int32 extensions = 1 [deprecated = true]; }",
    );
    assert!(schema.canonical().contains("extensions 5"), "{}", schema.canonical());
}

#[test]
fn hidden_names_keep_their_meaning() {
    let text =
        "package p; message A {} message M { message A {} message p {} .p.A x = 1; A y = 2; }";
    assert!(parse(&proto3(text)).canonical().contains("  .p.A x = 1;\n  A y = 2;\n"));
}

#[test]
fn explicit_map_entries_keep_their_index() {
    let schema = parse(&proto3(
        "message M { repeated .M.TagsEntry tags = 1; message N { int32 n = 1; }
         message TagsEntry { option map_entry = true; string key = 1; N value = 2; } }",
    ));
    assert!(schema.canonical().contains("map<string, N> tags = 1;"));
    assert_eq!(schema.to_json(&[4, 0, 0, 8, 7], Standard).unwrap(), r#"{"n":7}"#);
}

#[test]
fn well_known_files_can_be_schemas_and_references() {
    for file in DescriptorPool::global().files() {
        let schema = parse(&STANDARD.encode(file.encode_to_vec()));
        let dependency = Dependency { name: file.name(), text: schema.canonical() };
        Protobuf::parse(&format!("import '{}';", file.name()), &[dependency]).unwrap();
    }
    let names = "calendar_period color date datetime dayofweek decimal expr fraction interval \
        latlng money month phone_number postal_address quaternion timeofday";
    let imports = names.split(' ').map(|name| format!("import 'google/type/{name}.proto';"));
    parse(&proto3(&format!(
        "{} import 'confluent/type/decimal.proto';
         message M {{ google.type.Money a = 1; confluent.type.Decimal b = 2; }}",
        imports.collect::<String>()
    )));
}

#[test]
fn imports_resolve_only_to_references() {
    let missing = "import 'Cargo.toml'; message M { optional D d = 1; }";
    assert!(refusal(missing, &[]).contains("not found"));
    let cycle = [Dependency { name: "a", text: "import public 'a';" }];
    assert!(refusal("import 'a';", &cycle).contains("imports itself"));

    let with = |of: &str| {
        let text = parse(&proto3(&format!("package d; message D {{ {of} f = 1; }}"))).serialized();
        let dependency = Dependency { name: "d.proto", text: &text.unwrap() };
        Protobuf::parse(&proto3("import 'd.proto'; message M { d.D d = 1; }"), &[dependency])
            .unwrap()
    };
    assert_eq!(with("int64").can_read(&with("int32")), []);
    assert_eq!(with("string").can_read(&with("int32"))[0].path, "/D/f");
}

#[test]
fn public_imports_are_transitive() {
    let d = Dependency { name: "d", text: "message D {}" };
    let c = Dependency { name: "c", text: "import public 'd';" };
    let source = "import public 'c';";
    let descriptor = Protobuf::parse(source, &[d, c]).unwrap().serialized().unwrap();
    for text in [source, &descriptor] {
        let dependencies = [d, c, Dependency { name: "b", text }];
        Protobuf::parse("import 'b'; message A { optional D d = 1; }", &dependencies).unwrap();
    }
}

#[test]
fn long_chains_of_imports_are_bounded() {
    let check = |import: fn(usize) -> String| {
        let files: Vec<_> = (0..256).map(|n| (n.to_string(), import(n) + ";")).collect();
        let files: Vec<_> = files.iter().map(|(name, text)| Dependency { name, text }).collect();
        Protobuf::build("import '255';", &files).map(drop)
    };
    check(|n| n.checked_sub(1).map(|n| format!("import '{n}'")).unwrap_or_default()).unwrap();
    let all_earlier = |n| (0..n).map(|n| format!("import public '{n}';")).collect();
    assert!(check(all_earlier).unwrap_err().contains("chains"));
}

#[test]
fn invalid_and_excessive_text_is_refused() {
    let nested = |depth| "message M {".repeat(depth) + &"}".repeat(depth);
    parse(&nested(31));
    let options = "import 'google/protobuf/descriptor.proto'; message R { optional R r = 1; }
        extend google.protobuf.FileOptions { optional R r = 5000; }";
    parse(&format!("{options} option (r) = {{{}{}}};", "r <".repeat(63), ">".repeat(63)));
    for (text, reason) in [
        (" ".to_owned(), "empty"),
        ("\nmessage {".to_owned(), "line 2:9"),
        (proto3("message M { Other o = 1; }"), "Other"),
        (nested(32), "31 levels"),
        (nested(65), "64 levels"),
        (format!("/* /* */ ' */ {}", nested(10_000)), "not closed"),
        (format!("option a = '\n{}", nested(10_000)), "not closed"),
        (format!("{options} option (r) = {{{}}};", "r <".repeat(10_000)), "64 levels"),
        (format!("{options} option (r){} = {{}};", ".r".repeat(200)), "16 parts"),
        (format!("{options} extend FileOptions {{ optional int32 i = 5000; }}"), "two extensions"),
        (format!("extend a{} {{}}", " . a".repeat(300)), "512 bytes"),
        (format!("message M {{ extensions {}1 [a = 1]; }}", "1,".repeat(16)), "share options"),
        (format!("message M {{ reserved {}1; }}", "1,".repeat(300_000)), "too many"),
        (format!("enum E {{ {} }}", "A = 0;".repeat(10_001)), "10000 values"),
        (
            format!("message M {{ {} }}", "optional E e = 1 [default = A];".repeat(1001)),
            "1000 enum",
        ),
        ("message M { reserved 1 to 5, 5; }".to_owned(), "overlapping"),
        ("message M { option map_entry = true; }".to_owned(), "map entry"),
        (
            "package google.protobuf; option java_package = 1;
             message FileOptions { optional int32 java_package = 1; }"
                .to_owned(),
            "conflicts",
        ),
    ] {
        let error = refusal(&text, &[]);
        assert!(error.contains(reason), "{reason}: {error}");
    }
}

#[test]
fn a_block_comment_ends_at_the_first_terminator() {
    let plain = parse("message M {} message N {}");
    for comment in ["/* files/*.proto é */", "/*/* a /*/", "/**/"] {
        let text = format!("{comment} message M {{}} {comment} message N {{}}");
        assert_eq!(parse(&text).canonical, plain.canonical, "{comment}");
    }
}

#[test]
fn long_defaults_are_refused_wherever_they_are_declared() {
    let field = |bytes| format!("optional string s = 5000 [default = '{}'];", "a".repeat(bytes));
    let valid = parse(&format!("message M {{ {} }}", field(256)));
    let mut file = valid.file.file_descriptor_proto().clone();
    file.message_type[0].field[0].default_value = Some("a".repeat(257));
    let option = format!(
        "import 'google/protobuf/descriptor.proto'; extend google.protobuf.FileOptions {{ {} }}
         option (s) = '';",
        field(257)
    );
    let message = format!("message M {{ {} }}", field(257));
    for text in [&message, &option, &STANDARD.encode(file.encode_to_vec())] {
        assert!(refusal(text, &[]).contains("exceeds 256 bytes"));
        let imported = refusal("import 'a';", &[Dependency { name: "a", text }]);
        assert!(imported.contains("exceeds 256 bytes"));
    }
}

#[test]
fn the_memory_of_a_schema_includes_built_in_imports() {
    assert!(parse("message M {}").bytes() < 8 << 10);
    assert!(parse("import 'confluent/meta.proto'; message M {}").bytes() > 200 << 10);
}

#[test]
fn descriptors_that_protoc_would_not_write_are_refused() {
    let valid = parse(PROTO2).file.file_descriptor_proto().clone();
    let check = |reason: &str, change: fn(&mut FileDescriptorProto)| {
        let mut file = valid.clone();
        change(&mut file);
        let error = refusal(&STANDARD.encode(file.encode_to_vec()), &[]);
        assert!(error.contains(reason), "{reason}: {error}");
    };
    check("not supported", |file| file.syntax = Some("editions".into()));
    check("invalid name", |file| file.message_type[1].name = Some("A {} message B".into()));
    check("not escaped", |f| f.message_type[0].field[1].default_value = Some("\\xaé".into()));
    check("uninterpreted", |file| {
        file.options.get_or_insert_default().uninterpreted_option.push(Default::default());
    });
}

#[test]
fn compatibility_follows_confluents_rules() {
    let two = "optional int32 a = 1; optional int32 b = 2;";
    let both = "oneof o { int32 a = 1; int32 b = 2; }";
    for (reader, writer, expected) in [
        ("optional int64 renamed = 1; optional string c = 3;", two, ""),
        ("optional E a = 1; enum E { X = 0; }", two, ""),
        ("repeated bytes a = 1;", "optional string a = 1;", ""),
        ("", "map<string, M> a = 1; enum E { X = 0; }", ""),
        ("map<int64, M> b = 1;", "map<int32, M> a = 1;", ""),
        ("oneof o { int32 a = 1; int32 c = 3; }", two, ""),
        (two, both, ""),
        ("optional sint32 a = 1;", two, "FIELD_SCALAR_KIND_CHANGED/M/a"),
        ("repeated int32 a = 1;", two, "FIELD_NUMERIC_LABEL_CHANGED/M/a"),
        ("optional M a = 1;", two, "FIELD_KIND_CHANGED/M/a"),
        ("map<int32, M> a = 1;", "repeated M a = 1;", "FIELD_KIND_CHANGED/M/a"),
        ("map<int32, M> a = 1;", "map<string, M> a = 1;", "FIELD_SCALAR_KIND_CHANGED/M/AEntry/key"),
        ("optional N a = 1; message N {}", "optional M a = 1;", "FIELD_NAMED_TYPE_CHANGED/M/a"),
        ("", "message N {}", "MESSAGE_REMOVED/M/N"),
        ("required int32 c = 3;", "", "REQUIRED_FIELD_ADDED/M/c"),
        ("", "required int32 c = 3;", "REQUIRED_FIELD_REMOVED/M/c"),
        ("oneof o { int32 a = 1; }", both, "ONEOF_FIELD_REMOVED/M/b"),
        ("oneof renamed { int32 a = 1; }", both, "ONEOF_FIELD_REMOVED/M/b"),
        ("oneof o { int32 a = 1; } optional int32 b = 2;", both, ""),
        ("oneof renamed { int32 a = 1; int32 b = 2; }", both, ""),
        ("", both, ""),
        (
            both,
            "oneof o { int32 a = 1; } oneof p { int32 b = 2; }",
            "FIELD_MOVED_TO_EXISTING_ONEOF/M/b",
        ),
        (both, two, "MULTIPLE_FIELDS_MOVED_TO_ONEOF/M/b"),
        (
            both,
            "oneof o { int32 a = 1; } optional int32 b = 2;",
            "FIELD_MOVED_TO_EXISTING_ONEOF/M/b",
        ),
    ] {
        let [new, old] = [reader, writer].map(|body| parse(&format!("message M {{ {body} }}")));
        let found: String = new.can_read(&old).iter().flat_map(|i| [i.kind, &i.path]).collect();
        assert_eq!(found, expected, "{reader} reading {writer}");
    }
    assert_eq!(parse("package a;").can_read(&parse("package b;"))[0].kind, "PACKAGE_CHANGED");
}

const ORDER: &[u8] =
    b"\0\x10\x07\x0a\x01x\x1a\x09\x0a\x01k\x12\x04\x0a\x02\x01\x04\x22\x02\x08\x3c\
    \x28\x00\x78\x01";

#[test]
fn valid_messages_are_decoded() {
    let schema = parse(PROTO3);
    assert_eq!(
        schema.to_json(ORDER, Standard).unwrap(),
        concat!(
            r#"{"n":"x","id":"7","lines":{"k":{"sizes":[-1,2]}},"#,
            r#""at":"1970-01-01T00:01:00Z","state":"NEW","@unknown":"eAE="}"#
        )
    );
    assert_eq!(schema.validate_message(&ORDER[1..]), Ok(()));
    assert_eq!(schema.to_json(&[4, 0, 0, 8, 1, 8, 2], Standard).unwrap(), r#"{"sizes":[-1,1]}"#);
    assert_eq!(
        parse(PROTO2).to_json(b"\0\x08\x01\x2b\x0a\x01x\x2c\xa5\x06\x02\0\0\0", Standard).unwrap(),
        r#"{"id":1,"item":[{"name":"x"}],"[extra]":2}"#
    );
    let dynamic =
        "import 'google/protobuf/struct.proto'; message M { google.protobuf.Struct s = 1; }";
    let data = b"\0\x0a\x09\x0a\x07\x0a\x01k\x12\x02\x08\x00";
    assert_eq!(parse(&proto3(dynamic)).to_json(data, Standard).unwrap(), r#"{"s":{"k":null}}"#);
}

#[test]
fn violations_name_the_field() {
    for (text, data, path, reason) in [
        (PROTO3, &b""[..], "", "indexes"),
        (PROTO3, b"\x02\x02", "", "indexes"),
        (PROTO3, b"\x01", "", "indexes"),
        (PROTO3, b"\0\0\0", "", "field number"),
        (PROTO3, b"\0\x12\x00", "/id", "wire type 0, found 2"),
        (PROTO3, b"\0\x0a\x01\xff", "/note", "UTF-8"),
        (PROTO3, b"\0\x0a\xff\xff\xff\xff\x0f", "/note", "ends before"),
        (PROTO3, b"\0\x1a\x05\x12\x03\x0a\x01\x80", "/lines/value/sizes", "ends before"),
        (PROTO3, b"\0\x7c", "/15", "wire type 4"),
        (PROTO2, b"\0", "/id", "required"),
        (PROTO2, b"\0\x08\x01\x2b\x2c", "/item/name", "required"),
    ] {
        let violation = parse(text).validate(data).unwrap_err();
        assert_eq!(violation.path, path);
        assert!(violation.reason.contains(reason), "{violation}");
    }
    let groups = parse(PROTO3).validate_message(&vec![0x7b; 1 << 20]);
    assert!(groups.unwrap_err().reason.contains("100 levels"));
}

#[test]
fn a_valid_message_that_needs_too_much_memory_is_not_decoded() {
    let schema = parse(&proto3("message M { repeated M m = 1; repeated bool b = 2; bool c = 3; }"));
    let packed = [&[0x12, 100][..], &[1; 100]].concat();
    // Nested messages, packed items, unknown fields and unknown groups.
    for (field, count) in [
        (&b"\x0a\x02\x18\x01"[..], 100_000),
        (&packed[..], 12_000),
        (&b"\x20\x01"[..], 1_200_000),
        (&b"\x23\x08\x01\x24"[..], 200_000),
    ] {
        let payload = |count| [vec![0], field.repeat(count)].concat();
        assert!(schema.to_json(&payload(count / 10), Standard).is_ok());
        assert_eq!(schema.validate(&payload(count)), Ok(()));
        assert!(schema.to_json(&payload(count), Standard).unwrap_err().reason.contains("memory"));
    }
}

#[test]
fn the_deepest_valid_message_is_decoded() {
    let schema = parse(&proto3("message M { M m = 1; }"));
    let wrap = |inner: Vec<u8>| {
        let mut outer = Vec::new();
        prost::encoding::bytes::encode(1, &inner, &mut outer);
        outer
    };
    let deepest = (1..100).fold(Vec::new(), |inner, _| wrap(inner));
    assert!(schema.to_json(&[&[0], &deepest[..]].concat(), Standard).is_ok());
    assert!(schema.validate_message(&wrap(deepest)).unwrap_err().reason.contains("100 levels"));
}

fn damaged(bytes: &[u8], changes: &[(usize, usize)]) -> Vec<u8> {
    let mut result = bytes.to_vec();
    for (to, from) in changes {
        result[to % bytes.len()] = bytes[from % bytes.len()];
    }
    result
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn damaged_schemas_are_refused_or_print_stably(
        text in prop::sample::select(&[PROTO2, PROTO3][..]),
        changes in prop::collection::vec(any::<(usize, usize)>(), 1..3),
    ) {
        let source = String::from_utf8_lossy(&damaged(text.as_bytes(), &changes)).into_owned();
        let descriptor = STANDARD.encode(damaged(&parse(text).file.encode_to_vec(), &changes));
        for schema in [source, descriptor].iter().flat_map(|text| Protobuf::build(text, &[])) {
            prop_assert_eq!(&parse(&schema.canonical).canonical, &schema.canonical);
            if schema.is_verbatim() {
                continue;
            }
            // A descriptor cannot hold options that no file declares.
            let declared = super::print::source(&schema.file, &Default::default(), false).unwrap();
            prop_assert_eq!(parse(&schema.serialized().unwrap()).canonical, declared);
        }
    }

    #[test]
    fn exactly_the_valid_messages_are_decoded(
        changes in prop::collection::vec(any::<(usize, usize)>(), 1..4),
    ) {
        static SCHEMA: std::sync::LazyLock<Protobuf> = std::sync::LazyLock::new(|| parse(PROTO3));
        let data = damaged(ORDER, &changes);
        let json = SCHEMA.to_json(&data, Standard);
        let json = json.map(|json| json.parse::<serde_json::Value>().unwrap());
        prop_assert_eq!(json.map(drop), SCHEMA.validate(&data));
    }
}
