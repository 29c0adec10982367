//! Tests of Avro parsing, canonical text, compatibility and decoding.

use apache_avro::types::Value as Datum;
use apache_avro::writer::datum::GenericDatumWriter;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::json;

use super::{Avro, inline_avro};
use crate::binary::JsonForm::{DecimalStrings, Standard};
use crate::dependency::Dependency;

/// Parses a schema that is written with single quotes.
fn parse(text: &str) -> Avro {
    let schema = Avro::parse(&text.replace('\'', "\""), &[]).unwrap();
    assert_eq!(Avro::parse(schema.canonical(), &[]).unwrap().canonical(), schema.canonical());
    schema
}

/// Parses and checks a new schema that is written with single quotes.
fn check_new(text: &str) -> Result<(), String> {
    let schema = Avro::parse(&text.replace('\'', "\""), &[]);
    schema.and_then(|schema| schema.check_defaults()).map_err(|error| error.0)
}

fn record(fields: &str) -> String {
    format!("{{'type':'record','name':'R','fields':[{fields}]}}")
}

fn field(of: &str) -> String {
    record(&format!("{{'name':'f','type':{of}}}"))
}

fn conflicts(reader: &str, writer: &str) -> String {
    let found = parse(reader).can_read(&parse(writer));
    found.iter().map(|i| format!("{}{}", i.kind, i.path)).collect::<Vec<_>>().join(" ")
}

const LIST: &str = "{'type':'record','name':'L','fields':[{'name':'next','type':['null','L']}]}";

#[test]
fn canonical_text_has_confluents_order_and_keeps_defaults_docs_and_properties() {
    assert_eq!(parse(" {'type' :\r\n'string'}").canonical(), "\"string\"");
    let schema = parse(
        "{'z':{'b':1,'a':2},'aliases':['n.Old','m.A'],'a':1,'fields':[
           {'x':1,'default':9007199254740993,'doc':'d','order':'ascending',
            'type':'long','name':'f'},
           {'name':'g','type':{'size':2,'name':'F','namespace':'n','type':'fixed'}},
           {'name':'h','type':['n.F',{'logicalType':'date','type':'int'}]}],
          'doc':'r','name':'n.R','type':'record'}",
    );
    let head = "{'type':'record','name':'R','namespace':'n','doc':'r','fields':[\
        {'name':'f','type':'long','doc':'d','default':9007199254740993,'x':1},\
        {'name':'g','type':{'type':'fixed','name':'F','size':2}},\
        {'name':'h','type':['F',{'type':'int','logicalType':'date'}]}],";
    let text = |tail| format!("{head}{tail}").replace('\'', "\"");
    assert_eq!(schema.canonical(), text("'z':{'b':1,'a':2},'a':1,'aliases':['Old','m.A']}"));
    assert_eq!(schema.normalized(), text("'a':1,'z':{'a':2,'b':1},'aliases':['Old','m.A']}"));
}

#[test]
fn canonical_text_drops_reserved_members_that_a_type_does_not_use() {
    assert_eq!(parse("{'type':'int','name':'n','doc':'d'}").canonical(), "\"int\"");
    let array = parse("{'type':'array','name':'n','items':'int','x':1}");
    assert_eq!(array.canonical(), r#"{"type":"array","items":"int","x":1}"#);
    assert_eq!(
        parse(&record("").replace("'R'", "'R','size':1")).canonical(),
        parse(&record("")).canonical()
    );
}

#[test]
fn invalid_schemas_are_refused_with_the_reason() {
    let default = |of, value| record(&format!("{{'name':'f','type':{of},'default':{value}}}"));
    for (text, reason) in [
        ("{".to_owned(), "invalid JSON"),
        ("{'type':{'type':'int'}}".to_owned(), "a type must be"),
        (field("'Other'"), "field \"f\" of \"R\": unknown type \"Other\""),
        (field("['int','int']"), "twice"),
        (field("[['int']]"), "directly contain"),
        (field(&record("")), "already defined"),
        (field("{'type':'enum','name':'E','symbols':['A'],'default':'B'}"), "not one of its"),
        (field("{'type':'fixed','name':'F','size':-1}"), "the size"),
        (record("{'name':'a-b','type':'int'}"), "invalid name"),
        (record("{'name':'a','type':'int'},{'name':'a','type':'int'}"), "two fields"),
        (default("'int'", "2147483648"), "default of field \"f\""),
        (default("'string'", "null"), "default of field \"f\""),
        (default("['null','int']", "'x'"), "default of field \"f\""),
        (default(LIST, "{}"), "default of field \"f\""),
        ("[".repeat(1 << 20), "127 levels"),
        ("{'type':'array','items':".repeat(65) + "'int'" + &"}".repeat(65), "64 levels"),
    ] {
        let error = check_new(&text).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
    for text in [default(LIST, "{'next':{'next':null}}"), default("['null','double']", "'NaN'")] {
        parse(&text).check_defaults().unwrap();
    }
    parse("{'type':'error','name':'E','namespace':'my-db.public','fields':[]}");
}

#[test]
fn a_type_can_be_used_before_its_definition() {
    let both =
        |a: &str, b: &str| record(&format!("{{'name':'a','type':{a}}},{{'name':'b','type':{b}}}"));
    let fixed = "{'type':'fixed','name':'F','namespace':'n','size':2}";
    for (name, definition) in [("'n.F'", fixed), ("'L'", LIST)] {
        let ordered = parse(&both(definition, name));
        assert_eq!(parse(&both(name, definition)).canonical(), ordered.canonical());
    }
    check_new(&both("'n.F'", &format!("[{fixed},{}]", fixed.replace('2', "3")))).unwrap_err();
    check_new(&both("'S'", "{'type':'record','name':'S'}")).unwrap_err();
}

#[test]
fn a_default_that_needs_exponential_time_is_refused() {
    let inner = "{'type':'record','name':'S','fields':[{'name':'f','type':['R','S']}]}";
    let value = "{'f':".repeat(60) + "1" + &"}".repeat(60);
    let text = record(&format!("{{'name':'f','type':['R',{inner}],'default':{value}}}"));
    assert!(check_new(&text).unwrap_err().contains("steps"));
}

#[test]
fn references_are_compared_by_their_content() {
    let with = |of: &str| {
        let text = field(of).replace("'R'", "'n.D'").replace('\'', "\"");
        let dependencies = ["n.D", "again"].map(|name| Dependency { name, text: &text });
        Avro::parse(&field("'n.D'").replace('\'', "\""), &dependencies).unwrap()
    };
    let (int, long) = (with("'int'"), with("'long'"));
    assert_eq!(int.canonical(), field("'n.D'").replace('\'', "\""));
    assert_eq!(long.can_read(&int), []);
    assert_eq!(int.can_read(&long)[0].path, "/f/f");
    assert_eq!(int.to_json(&[2], Standard).unwrap(), r#"{"f":{"f":1}}"#);
}

#[test]
fn comments_are_ignored_outside_strings() {
    let plain = "{'type':'fixed','name':'F','doc':'\\' // /* */ \\\\','size':1}";
    let commented = format!("/* ' é\n */ {} // '", plain.replace(",'size'", ", // x\r\n'size'"));
    assert_eq!(parse(&commented).canonical(), plain.replace('\'', "\""));
    assert!(check_new("'int' /*/").unwrap_err().contains("invalid JSON"));
}

#[test]
fn a_schema_with_references_equals_its_inlined_form() {
    let color = "{'type':'enum','name':'Color','symbols':['RED']}";
    let item = |of: &str| field(of).replace("'R'", "'n.Item'");
    let order = |first: &str, second: &str| {
        let fields =
            format!("{{'name':'a','type':{first}}},{{'name':'b','type':['null',{second}]}}");
        record(&fields).replace('\'', "\"")
    };
    let reference = item(color).replace('\'', "\"");
    let dependencies = [Dependency { name: "n.Item", text: &reference }];
    let inlined = inline_avro(&order("'n.Color'", "'n.Item'"), &dependencies).unwrap();
    let color = color.replace("'Color'", "'n.Color'");
    assert_eq!(inlined, parse(&order(&color, &item("'Color'"))).normalized());
    assert_eq!(inline_avro(&inlined, &[]), Some(inlined));

    // An enum may be defined again, but only with the same symbols.
    Avro::parse(&order(&color, "'n.Item'"), &dependencies).unwrap();
    Avro::parse(&order(&color.replace("RED", "BLUE"), "'n.Item'"), &dependencies).unwrap_err();
}

#[test]
fn resolution_follows_the_specification() {
    let symbols = |rest| field(&format!("{{'type':'enum','name':'E','symbols':{rest}}}"));
    let fixed = |size| format!("{{'type':'fixed','name':'F','size':{size}}}");
    let named = |name| record("").replace("'R'", name);
    let int = field("'int'");
    for (reader, writer, expected) in [
        (field("'double'"), int.clone(), ""),
        (field("'bytes'"), field("'string'"), ""),
        (int.clone(), field("'long'"), "TYPE_MISMATCH/f"),
        (int.clone(), record(""), "READER_FIELD_MISSING_DEFAULT_VALUE/f"),
        (field("'int','default':1"), record(""), ""),
        (record(""), int.clone(), ""),
        (record("{'name':'g','aliases':['f'],'type':'int'}"), int.clone(), ""),
        (field("['null','long']"), int.clone(), ""),
        (int.clone(), field("['null','int']"), "TYPE_MISMATCH/f"),
        (field("['int']"), field("['null','int']"), "MISSING_UNION_BRANCH/f"),
        (format!("[{int}]"), record(""), "MISSING_UNION_BRANCH/f"),
        (symbols("['A']"), symbols("['A','B']"), "MISSING_ENUM_SYMBOLS/f"),
        (symbols("['A'],'default':'A'"), symbols("['A','B']"), ""),
        (fixed(1), fixed(2), "FIXED_SIZE_MISMATCH"),
        (named("'a.R'"), named("'b.R'"), ""),
        (named("'S'"), named("'R'"), "NAME_MISMATCH"),
        (named("'a.S','aliases':['R']"), named("'a.R'"), ""),
        (named("'a.S','aliases':['b.R']"), named("'b.R'"), ""),
        (named("'a.S','aliases':['R']"), named("'b.R'"), "NAME_MISMATCH"),
        (
            "{'type':'map','values':'int'}".into(),
            "{'type':'map','values':'long'}".into(),
            "TYPE_MISMATCH",
        ),
        (LIST.into(), LIST.into(), ""),
    ] {
        assert_eq!(conflicts(&reader, &writer), expected, "{reader} reading {writer}");
    }
}

#[test]
fn a_long_chain_of_references_does_not_overflow_the_stack() {
    let link = |n: usize| field(&format!("'R{}'", n - 1)).replace("'R'", &format!("'R{n}'"));
    let links: Vec<_> = (1..10_000).map(link).collect();
    let schema = parse(&format!("[{},{}]", record("").replace("'R'", "'R0'"), links.join(",")));
    assert_eq!(schema.can_read(&schema), []);
    assert!(schema.validate(&[0x90, 0x03]).unwrap_err().reason.contains("100 levels"));
}

#[test]
fn violations_name_the_field() {
    let huge = [0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01];
    let array = |of| format!("{{'type':'array','items':{of}}}");
    for (of, data, path, reason) in [
        ("'string'".to_owned(), &[2, 0xff][..], "/f", "UTF-8"),
        ("'string'".to_owned(), &[1], "/f", "negative"),
        ("'bytes'".to_owned(), &huge, "/f", "ends before"),
        ("'int'".to_owned(), &huge, "/f", "32 bits"),
        ("'long'".to_owned(), &[0xff; 11], "/f", "64 bits"),
        ("'int'".to_owned(), &[0, 0], "", "trailing"),
        ("['null']".to_owned(), &[2], "/f", "branch"),
        (array("'boolean'"), &[4, 1, 2, 0], "/f/1", "0 or 1"),
        (array("'int'"), &[1, 4, 0, 0], "/f", "size of a block"),
        (array("'null'"), &huge, "/f/4414", "too many values"),
    ] {
        let schema = parse(&field(&of));
        let violation = schema.validate(data).unwrap_err();
        assert_eq!(violation.path, path, "{of}");
        assert!(violation.reason.contains(reason), "{violation}");
        assert_eq!(schema.to_json(data, Standard), Err(violation));
    }
    assert_eq!(parse(&array("'int'")).to_json(&[1, 2, 2, 2, 4, 0], Standard).unwrap(), "[1,2]");
    assert!(parse(LIST).validate(&[2; 1 << 20]).unwrap_err().reason.contains("100 levels"));
}

#[test]
fn the_json_form_is_bounded() {
    let item = record(&format!("{{'name':'{}','type':'boolean'}}", "n".repeat(500)));
    let schema = parse(&format!("{{'type':'array','items':{item}}}"));
    let data = [&[0x80, 0x80, 0x08][..], &vec![0; (1 << 16) + 1]].concat();
    assert_eq!(schema.validate(&data), Ok(()));
    assert!(schema.to_json(&data, Standard).unwrap_err().reason.contains("JSON form exceeds"));
}

fn all_types() -> Avro {
    parse(&record(
        "{'name':'a','type':{'type':'array','items':['null','long']}},
         {'name':'m','type':{'type':'map','values':'string'}},
         {'name':'e','type':{'type':'enum','name':'E','symbols':['X','Y']}},
         {'name':'x','type':{'type':'fixed','name':'F','size':2}},
         {'name':'d','type':'double'},{'name':'f','type':'float'}",
    ))
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn data_of_the_reference_library_is_decoded(long: i64, key: String, text: String) {
        let branch = |index, value| Datum::Union(index, Box::new(value));
        let fields = [
            ("a", Datum::Array(vec![branch(0, Datum::Null), branch(1, Datum::Long(long))])),
            ("m", Datum::Map([(key.clone(), Datum::String(text.clone()))].into())),
            ("e", Datum::Enum(1, "Y".to_owned())),
            ("x", Datum::Fixed(2, vec![0, 255])),
            ("d", Datum::Double(-1e300)),
            ("f", Datum::Float(0.1)),
        ];
        let schema = all_types();
        let reference = apache_avro::Schema::parse_str(schema.canonical()).unwrap();
        let writer = GenericDatumWriter::builder(&reference).build().unwrap();
        let datum = Datum::Record(fields.map(|(name, value)| (name.to_owned(), value)).into());
        let data = writer.write_value_to_vec(datum).unwrap();
        let found: serde_json::Value = schema.to_json(&data, Standard).unwrap().parse().unwrap();
        let expected = json!({
            "a": [null, long], "m": {key: text}, "e": "Y", "x": "AP8=", "d": -1e300, "f": 0.1
        });
        prop_assert_eq!(found, expected);
        prop_assert!((0..data.len()).all(|end| schema.validate(&data[..end]).is_err()));
    }
}

#[test]
fn decimals_are_text_only_on_request() {
    let schema = parse(&record(
        "{'name':'a','type':['null',{'type':'bytes','logicalType':'decimal','precision':4,\
         'scale':2}]},{'name':'b','type':{'type':'fixed','name':'F','size':1,\
         'logicalType':'decimal','precision':2}},{'name':'c','type':'F'},\
         {'name':'d','type':{'type':'bytes','logicalType':'decimal','precision':1,'scale':2}}",
    ));
    let payload = b"\x02\x04\x04\xce\xff\x07\x02\x01";
    assert_eq!(
        schema.to_json(payload, Standard).unwrap(),
        r#"{"a":"BM4=","b":"/w==","c":"Bw==","d":"AQ=="}"#
    );
    let readable = schema.to_json(payload, DecimalStrings).unwrap();
    assert_eq!(readable, r#"{"a":"12.30","b":"-1","c":"7","d":"AQ=="}"#);
}
