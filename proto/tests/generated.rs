//! Checks that the generated code matches the `.proto` files. The code is committed so that
//! building Kontiki does not require building the generator.

use std::path::Path;

use prost::Message as _;

const FILES: [&str; 19] = [
    "kontiki/v1/backup.proto",
    "kontiki/v1/errors.proto",
    "kontiki/v1/events.proto",
    "kontiki/v1/exchange.proto",
    "kontiki/v1/feeds.proto",
    "kontiki/v1/inspection.proto",
    "kontiki/v1/lookups.proto",
    "kontiki/v1/log.proto",
    "kontiki/v1/groups.proto",
    "kontiki/v1/pubsub.proto",
    "kontiki/v1/queue.proto",
    "kontiki/v1/requests.proto",
    "kontiki/v1/schemas.proto",
    "kontiki/v1/topics.proto",
    "kontiki/v1/tracking.proto",
    "kontiki/v1/transactions.proto",
    "kontiki/v1/access.proto",
    "kontiki/v1/cluster.proto",
    "kontiki/node/v1/node.proto",
];

/// If this environment variable is set, the test rewrites the code instead of comparing it.
const WRITE: &str = "KONTIKI_WRITE_PROTO";

/// Lists the types of `kontiki.v1` that were released without `#[non_exhaustive]`. Do not add to
/// it: all newer types get the attribute.
const RELEASED_TYPES: &str = include_str!("released_types.txt");

fn generate(into: &Path, released_types: &str) {
    let root = env!("CARGO_MANIFEST_DIR");
    let mut compiler = protox::Compiler::new([root]).expect("the crate directory exists");
    compiler.include_source_info(true).include_imports(true);
    compiler.open_files(FILES).expect("the .proto files are valid");
    let descriptors = compiler.file_descriptor_set();
    std::fs::write(into.join("kontiki.descriptors"), descriptors.encode_to_vec())
        .expect("the output directory is writable");
    let mut builder = tonic_prost_build::configure();
    for file in descriptors.file.iter().filter(|file| file.package() == "kontiki.v1") {
        let messages = file.message_type.iter().map(|message| message.name());
        let names = messages.chain(file.enum_type.iter().map(|enumeration| enumeration.name()));
        for name in names.filter(|name| !released_types.lines().any(|line| line == *name)) {
            builder = builder.type_attribute(format!(".kontiki.v1.{name}"), "#[non_exhaustive]");
        }
    }
    builder
        .bytes(".")
        .build_transport(false)
        .codec_path("crate::codec::Codec")
        .out_dir(into)
        .compile_fds(descriptors)
        .expect("code generation succeeds");
}

#[test]
fn generated_code_matches_the_proto_files() {
    let committed = Path::new(env!("CARGO_MANIFEST_DIR")).join("generated");
    if std::env::var_os(WRITE).is_some() {
        generate(&committed, RELEASED_TYPES);
        return;
    }
    let fresh = tempfile::tempdir().expect("a temporary directory can be created");
    generate(fresh.path(), RELEASED_TYPES);
    for file in ["kontiki.v1.rs", "kontiki.node.v1.rs", "kontiki.descriptors"] {
        let read = |directory: &Path| {
            std::fs::read(directory.join(file)).expect("the generated file exists")
        };
        assert!(
            read(&committed) == read(fresh.path()),
            "proto/generated/{file} is out of date: run this test with {WRITE}=1 and commit the \
             result"
        );
    }
}

#[test]
fn a_new_message_is_non_exhaustive() {
    let directory = tempfile::tempdir().expect("a temporary directory can be created");
    generate(directory.path(), &RELEASED_TYPES.replace("\nLeaderHint\n", "\n"));
    let code = std::fs::read_to_string(directory.path().join("kontiki.v1.rs")).expect("generated");
    let is_non_exhaustive = |name: &str| {
        let (before, _) = code.split_once(&format!("pub struct {name} {{")).expect("generated");
        let mut attributes = before.lines().rev().take_while(|line| line.starts_with("#["));
        attributes.any(|line| line == "#[non_exhaustive]")
    };
    assert!(is_non_exhaustive("LeaderHint"));
    assert!(!is_non_exhaustive("ProduceRequest"));
}
