//! Checks that the generated code matches the `.proto` files. The code is committed so that
//! building Kontiki does not require building the generator.

use std::path::Path;

use kontiki_proto::codegen::{with_shared_transport, without_async_trait};
use prost::Message as _;
use prost_types::FileDescriptorSet;

const FILES: [&str; 21] = [
    "kontiki/v1/backup.proto",
    "kontiki/v1/definitions.proto",
    "kontiki/v1/errors.proto",
    "kontiki/v1/events.proto",
    "kontiki/v1/exchange.proto",
    "kontiki/v1/feeds.proto",
    "kontiki/v1/inspection.proto",
    "kontiki/v1/lookups.proto",
    "kontiki/v1/log.proto",
    "kontiki/v1/groups.proto",
    "kontiki/v1/mirrors.proto",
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

/// `make generate` sets this environment variable, and the test then updates the code.
const WRITE: &str = "KONTIKI_GENERATE";

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// Returns the code for the files of one package.
fn compile(set: &FileDescriptorSet, package: &str) -> Vec<u8> {
    let file = set.file.iter().filter(|it| it.package() == package).cloned().collect();
    let directory = tempfile::tempdir().expect("a temporary directory can be created");
    tonic_prost_build::configure()
        .bytes(".")
        .build_transport(false)
        .codec_path("crate::codec::Codec")
        .emit_rerun_if_changed(false)
        .out_dir(directory.path())
        .compile_fds(FileDescriptorSet { file })
        .expect("code generation succeeds");
    let output = directory.path().join(format!("{package}.rs"));
    let code = std::fs::read_to_string(output).expect("the generated file exists");
    without_async_trait(&with_shared_transport(&code, "crate::unary")).into_bytes()
}

#[test]
fn generated_code_matches_the_proto_files() {
    let mut compiler = protox::Compiler::new([ROOT]).expect("the directory exists");
    compiler.include_source_info(true).include_imports(true);
    compiler.open_files(FILES).expect("the .proto files are valid");
    let set = compiler.file_descriptor_set();
    for (file, fresh) in [
        ("kontiki.v1.rs", compile(&set, "kontiki.v1")),
        ("kontiki.node.v1.rs", compile(&set, "kontiki.node.v1")),
        ("kontiki.descriptors", set.encode_to_vec()),
    ] {
        let committed = Path::new(ROOT).join("generated").join(file);
        // Writing an unchanged file would make Cargo compile its dependents again.
        if std::fs::read(&committed).is_ok_and(|old| old == fresh) {
            continue;
        }
        assert!(
            std::env::var_os(WRITE).is_some(),
            "proto/generated/{file} is out of date: run `make generate` and commit the result"
        );
        std::fs::write(committed, fresh).expect("the output directory is writable");
    }
}
