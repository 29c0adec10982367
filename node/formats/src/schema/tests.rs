//! Tests of encoding JSON, and of the readable form of decoded values.

use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::types::Value as Reference;

use super::*;

const ORDER: &str = r#"{"type":"record","name":"Order","fields":[
    {"name":"id","type":"long"},
    {"name":"total","default":"\u0007\u00cf",
     "type":{"type":"bytes","logicalType":"decimal","precision":24,"scale":2}},
    {"name":"note","type":["null","bytes","float","double","string","Order"],"default":null},
    {"name":"state","type":{"type":"enum","name":"State","symbols":["NEW","PAID"]},"default":"NEW"},
    {"name":"lines","type":{"type":"map","values":{"type":"array","items":"int"}},"default":{}}]}"#;

const SHOP: &str = r#"syntax = "proto3"; package shop;
    import "google/protobuf/timestamp.proto"; import "google/protobuf/struct.proto";
    import "google/protobuf/wrappers.proto"; import "confluent/type/decimal.proto";
    message Order {
        int64 order_id = 1; confluent.type.Decimal total = 2; google.protobuf.Timestamp at = 3;
        map<int32, State> states = 4; google.protobuf.Struct extra = 5;
        oneof payment { string card = 6; bytes token = 7; } google.protobuf.BoolValue gift = 8;
    }
    message Refund { message Line { repeated uint32 counts = 1; } }
    enum State { NEW = 0; PAID = 1; }"#;

fn schema(format: Format, text: &str) -> Schema {
    Schema::parse(format, text, &[]).unwrap()
}

/// Returns a value after encoding and decoding it, or the violation.
fn shown(schema: &Schema, json: &str) -> String {
    let encoded = schema.encode(7, json.as_bytes(), None);
    let decoded = encoded.and_then(|bytes| schema.to_json_as(&bytes[5..], JsonForm::Readable));
    decoded.unwrap_or_else(|violation| violation.to_string())
}

#[test]
fn avro_values_are_exact_and_mistakes_name_their_field() {
    let order = schema(Format::Avro, ORDER);
    for (members, expected) in [
        (r#""id":1e3"#, r#"{"id":1000,"total":19.99,"note":null,"state":"NEW","lines":{}}"#),
        (r#""id":9007199254740993"#, "9007199254740993"),
        (r#""id":1,"total":-1234567890123456789012.3"#, ":-1234567890123456789012.30,"),
        (r#""id":1,"total":"0.500""#, ":0.50,"),
        (r#""id":1,"note":0.123456789012"#, ":0.123456789012,"),
        (r#""id":1,"note":{"bytes":"AQ"}"#, r#""note":"AQ==""#),
        (r#""id":1,"lines":{"a":[1,-2],"b":[]}"#, r#"{"a":[1,-2],"b":[]}"#),
        ("", r#""/id": the field is missing"#),
        (r#""id":1.5"#, "expected an integer of 64 bits"),
        (r#""id":1,"id":2"#, "repeated"),
        (r#""id":1,"totl":2"#, r#""/totl": the schema has no such field"#),
        (r#""id":1,"total":0.001"#, "at most 2 digits after the point"),
        (r#""id":1,"total":1e22"#, "at most 22 digits before the point"),
        (r#""id":1,"note":{"id":2,"state":"x"}"#, r#""/note/state": expected one of NEW, PAID"#),
        (r#""id":1,"note":true"#, "or string or Order, found a boolean"),
        (r#""id":1,"lines":{"a":[2147483648]}"#, r#""/lines/a/0": expected an integer of 32"#),
    ] {
        let found = shown(&order, &format!("{{{members}}}"));
        assert!(found.contains(expected), "{members}: {found}");
    }
}

#[test]
fn the_reference_implementation_reads_encoded_avro() {
    let json = br#"{"id":-5,"total":1.28,"note":"text","state":"PAID"}"#;
    let bytes = schema(Format::Avro, ORDER).encode(258, json, None).unwrap();
    let (id, mut payload) = frame::split(&bytes).unwrap();
    let reference = ORDER.replace(r#""default":"\u0007\u00cf","#, "");
    let reference = apache_avro::Schema::parse_str(&reference).unwrap();
    let read =
        GenericDatumReader::builder(&reference).build().unwrap().read_value(&mut payload).unwrap();
    let Reference::Record(fields) = read else { panic!("not a record") };
    let expected = [
        Reference::Long(-5),
        Reference::Decimal(apache_avro::Decimal::new([0_u8, 128]).unwrap()),
        Reference::Union(4, Box::new("text".into())),
        Reference::Enum(1, "PAID".to_owned()),
        Reference::Map([].into()),
    ];
    assert_eq!(fields.into_iter().map(|(_, value)| value).collect::<Vec<_>>(), expected);
    assert_eq!((id, payload.len()), (258, 0));
}

#[test]
fn a_union_names_its_branch_only_if_the_encoder_would_choose_another() {
    let record = |name: &str, field: &str| {
        let fields = format!(r#"[{{"name":"{field}","type":"int"}}]"#);
        format!(r#"{{"type":"record","name":"{name}","fields":{fields}}}"#)
    };
    let records = [record("A", "x"), record("n.B", "x"), record("C", "y")].join(",");
    let symbols = r#""string",{"type":"enum","name":"E","symbols":["X"]},"bytes""#;
    let map = r#""null","int","long",{"type":"map","values":"int"}"#;
    for (branches, values) in [
        (records.as_str(), [r#"{"x":1}"#, r#"{"n.B":{"x":1}}"#, r#"{"y":1}"#]),
        (symbols, [r#""X""#, r#"{"E":"X"}"#, r#"{"bytes":"AQ=="}"#]),
        (r#""int","float","double""#, [r#"{"double":1}"#, "1.5", r#"{"float":1.5}"#]),
        (map, ["null", r#"{"long":5}"#, "9007199254740993"]),
        (map, ["5", r#"{"map":{"long":5}}"#, r#"{"long":5,"other":6}"#]),
        (r#""null",{"type":"map","values":"null"}"#, ["null", r#"{"map":{"null":null}}"#, "{}"]),
    ] {
        let list = schema(Format::Avro, &format!(r#"{{"type":"array","items":[{branches}]}}"#));
        let json = format!("[{}]", values.join(","));
        let bytes = list.encode(7, json.as_bytes(), None).unwrap();
        for form in [JsonForm::Standard, JsonForm::DecimalStrings] {
            assert_eq!(list.to_json_as(&bytes[5..], form).unwrap(), json);
        }
    }
}

#[test]
fn a_message_names_its_type_only_if_it_fits_the_first() {
    let text = r#"syntax = "proto3"; package p;
        message A { int32 x = 1; } message B { int32 x = 2; int32 y = 3; }"#;
    let events = schema(Format::Protobuf, text);
    for json in [r#"{"x":1}"#, r#"{"@type":"p.B","x":1}"#, r#"{"@type":"p.B"}"#] {
        let bytes = events.encode(7, json.as_bytes(), None).unwrap();
        assert_eq!(events.to_json(&bytes[5..]).unwrap(), json);
    }
    let bytes = events.encode(7, br#"{"@type":"p.B","x":1}"#, None).unwrap();
    let for_converters = JsonForm::Standard.unnamed();
    assert_eq!(events.to_json_as(&bytes[5..], for_converters).unwrap(), r#"{"x":1}"#);
    let bytes = events.encode(7, br#"{"@type":"p.B","y":1}"#, Some("B")).unwrap();
    assert_eq!(events.to_json(&bytes[5..]).unwrap(), r#"{"y":1}"#);
    assert_eq!(events.encode(7, br#"{"@type":"p.B"}"#, Some("A")).unwrap_err().path, "/@type");
}

/// Returns the JSON of a payload, after checking that it is encoded as that payload.
fn round_trip(schema: &Schema, payload: &[u8]) -> String {
    let json = schema.to_json(payload).unwrap();
    assert_eq!(schema.encode(7, json.as_bytes(), None).unwrap()[5..], *payload, "{json}");
    json
}

#[test]
fn a_decimal_in_base64_is_encoded_as_the_same_bytes() {
    let digits = r#""logicalType":"decimal","precision":7,"scale":2"#;
    let bytes = schema(Format::Avro, &format!(r#"{{"type":"bytes",{digits}}}"#));
    let fixed = format!(r#"{{"type":"fixed","name":"F","size":3,{digits}}}"#);
    let (union, fixed) = (format!(r#"["long",{fixed}]"#), schema(Format::Avro, &fixed));
    assert_eq!(round_trip(&bytes, &[4, 4, 0xce]), r#""BM4=""#);
    assert_eq!(round_trip(&bytes, &[2, 0]), r#""AA==""#);
    // Without another sign byte, these are "1234", "1e01" and "null".
    assert_eq!(round_trip(&fixed, &[0xd7, 0x6d, 0xf8]), r#""/9dt+A==""#);
    for value in [[0xd7, 0x6d, 0xf8], [0xd5, 0xed, 0x35], [0x9e, 0xe9, 0x65], [0, 0, 0]] {
        round_trip(&fixed, &value);
        round_trip(&bytes, &[&[6][..], &value].concat());
        round_trip(&schema(Format::Avro, &union), &[&[2][..], &value].concat());
    }
    assert_eq!(shown(&bytes, r#""1234""#), "1234.00");
    for word in ["null", "None", "", "N/A", "NULL", "TRUE", "0x10", "100k", "1/10", "1O00"] {
        assert!(shown(&bytes, &format!("{word:?}")).contains("expected a number"), "{word}");
    }
    assert!(shown(&bytes, r#""f////w==""#).contains("at most 5 digits before the point"));
}

#[test]
fn unknown_protobuf_fields_are_kept() {
    let shop = schema(Format::Protobuf, SHOP);
    let newer = [0, 8, 1, 0x48, 5];
    assert_eq!(round_trip(&shop, &newer), r#"{"orderId":"1","@unknown":"SAU="}"#);
    let readable = shop.to_json_as(&newer, JsonForm::Readable).unwrap();
    assert_eq!(readable, r#"{"orderId":1,"states":{}}"#);
    let in_time = round_trip(&shop, &[0, 0x1a, 4, 8, 1, 0x48, 5]);
    assert_eq!(in_time, r#"{"at":{"seconds":"1","@unknown":"SAU="}}"#);
    let in_struct = shop.to_json(&[0, 0x2a, 2, 0x48, 5]).unwrap_err();
    assert!(in_struct.reason.contains("unknown fields of a Struct"), "{in_struct}");
    assert!(shown(&shop, r#"{"@unknown":"SA=="}"#).contains("/@unknown"));
    assert!(shown(&shop, r#"{"@unknown":"CAE=","orderId":2}"#).contains("already set"));
    let many = format!(r#"{{"@unknown":"{}"}}"#, "SAVIBUgF".repeat(200_000));
    assert!(shown(&shop, &many).contains("exceed 1048576 bytes"));
}

#[test]
fn ambiguous_unions_and_endless_defaults_are_bounded() {
    let unions = r#"{"type":"record","name":"A","fields":[{"name":"x","type":["A",
        {"type":"record","name":"B","fields":[{"name":"x","type":["A","B"]}]}]}]}"#;
    let nested = format!("{}1{}", r#"{"x":"#.repeat(60), "}".repeat(60));
    assert!(shown(&schema(Format::Avro, unions), &nested).contains("too large or complex"));
    let endless = r#"{"type":"record","name":"A","fields":[{"name":"x","type":"A","default":{}}]}"#;
    assert!(shown(&schema(Format::Avro, endless), "{}").contains("100 levels"));
}

#[test]
fn protobuf_values_are_read_back_and_mistakes_name_their_field() {
    let shop = schema(Format::Protobuf, SHOP);
    let full = concat!(
        r#"{"orderId":9007199254740993,"total":-19.90,"at":"2030-01-31T12:00:00Z","#,
        r#""states":{"-1":"PAID"},"extra":{"a":[null,1.5,{"b":"c"}]},"token":"AQ==","gift":false}"#
    );
    for (json, expected) in [
        (full, full),
        (r#"{"card":null}"#, r#"{"orderId":0,"states":{}}"#),
        (r#"{"order_id":"5"}"#, r#""orderId":5,"#),
        (r#"{"order_id":1,"orderId":2}"#, "already set"),
        (r#"{"card":"","token":""}"#, "already set"),
        (r#"{"at":"é"}"#, r#""/at": expected a time"#),
        (r#"{"states":{"1":"x"}}"#, r#""/states/1": expected one of NEW, PAID"#),
        (r#"{"other":1}"#, "no such field"),
    ] {
        let found = shown(&shop, json);
        assert!(found.contains(expected), "{json}: {found}");
    }
}

#[test]
fn the_frame_has_the_id_and_the_indexes_of_the_message() {
    let shop = schema(Format::Protobuf, SHOP);
    assert_eq!(shop.encode(7, br#"{"orderId":1}"#, None).unwrap(), [0, 0, 0, 0, 7, 0, 8, 1]);
    for name in ["Refund.Line", "shop.Refund.Line"] {
        let bytes = shop.encode(7, br#"{"counts":[3]}"#, Some(name)).unwrap();
        assert_eq!(bytes[5..], [4, 2, 0, 10, 1, 3]);
    }
    let imported = shop.encode(7, b"{}", Some("google.protobuf.Struct")).unwrap_err();
    assert!(imported.reason.ends_with("it has Order, Refund"), "{imported}");

    let number = schema(Format::Json, r#"{"type":"number"}"#);
    assert_eq!(number.encode(7, b"1.50", None).unwrap(), b"\0\0\0\0\x071.50");
    assert!(number.encode(7, b"{}", None).is_err() && number.encode(7, b"1", Some("A")).is_err());
}
