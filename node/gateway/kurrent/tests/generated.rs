//! Checks that the generated code matches the `.proto` files. The code is committed so that
//! building Kontiki does not require building the generator.

use std::ffi::OsString;
use std::path::Path;

use kontiki_proto::codegen::{with_shared_transport, without_async_trait};
use prost::Message as _;

/// `make generate` sets this environment variable, and the test then updates the code.
const WRITE: &str = "KONTIKI_GENERATE";

fn file_names(directory: &Path) -> Vec<OsString> {
    let entries = std::fs::read_dir(directory).expect("the directory exists");
    let mut names: Vec<_> = entries.map(|entry| entry.expect("readable").file_name()).collect();
    names.sort();
    names
}

fn generate(sources: &Path, into: &Path) {
    let mut compiler = protox::Compiler::new([sources]).expect("the directory exists");
    compiler.include_imports(true);
    compiler.open_files(file_names(sources)).expect("the .proto files are valid");
    let descriptors = compiler.file_descriptor_set();
    std::fs::write(into.join("kurrent.descriptors"), descriptors.encode_to_vec())
        .expect("the output directory is writable");
    tonic_prost_build::configure()
        .bytes(".")
        .build_transport(false)
        .build_client(false)
        .codec_path("kontiki_proto::codec::Codec")
        .out_dir(into)
        .compile_fds(descriptors)
        .expect("code generation succeeds");
    for path in file_names(into).into_iter().map(|name| into.join(name)) {
        if path.extension().is_some_and(|extension| extension == "rs") {
            let code = std::fs::read_to_string(&path).expect("it is listed");
            let code = with_shared_transport(&code, "kontiki_proto::unary");
            std::fs::write(path, without_async_trait(&code)).expect("the file is writable");
        }
    }
}

#[test]
fn generated_code_matches_the_proto_files() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let (sources, committed) = (root.join("proto"), root.join("generated"));
    let fresh = tempfile::tempdir().expect("a temporary directory can be created");
    generate(&sources, fresh.path());
    for file in file_names(fresh.path()) {
        let code = std::fs::read(fresh.path().join(&file)).expect("it is listed");
        // Writing an unchanged file would make Cargo compile its dependents again.
        if std::fs::read(committed.join(&file)).is_ok_and(|old| old == code) {
            continue;
        }
        assert!(
            std::env::var_os(WRITE).is_some(),
            "generated/{} is out of date: run `make generate` and commit the result",
            file.display()
        );
        std::fs::write(committed.join(&file), code).expect("the output directory is writable");
    }
    assert_eq!(file_names(&committed), file_names(fresh.path()), "delete the obsolete files");
}
