//! Checks that the generated code matches the `.proto` files. The code is committed so that
//! building Kontiki does not require building the generator.

use std::collections::BTreeSet;
use std::path::Path;

use kontiki_proto::codegen::{with_shared_transport, without_async_trait};
use prost::Message as _;
use prost_types::source_code_info::Location;
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FileDescriptorProto, FileDescriptorSet,
    MethodDescriptorProto,
};
use tonic_prost_build::Builder;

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

/// If this environment variable is set, the test rewrites the code instead of comparing it.
const WRITE: &str = "KONTIKI_WRITE_PROTO";

/// The types of `kontiki.v1` that were released without `#[non_exhaustive]`, with the numbers of
/// their fields or values, and the released services with their methods. Do not edit it.
const RELEASED_TYPES: &str = include_str!("released_types.txt");

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const PACKAGE: &str = "kontiki.v1";

// Field numbers of `descriptor.proto`, which form the paths of source locations.
const FILE_MESSAGES: i32 = 4;
const FILE_ENUMS: i32 = 5;
const FILE_SERVICES: i32 = 6;
const NESTED_MESSAGES: i32 = 3;
const NESTED_ENUMS: i32 = 4;
/// The fields of a message, the values of an enum, or the methods of a service.
const MEMBERS: i32 = 2;

fn released_members(name: &str) -> Option<Vec<&'static str>> {
    RELEASED_TYPES.lines().find_map(|line| {
        let mut words = line.split(' ');
        (words.next() == Some(name)).then(|| words.collect())
    })
}

fn locations(file: &mut FileDescriptorProto) -> &mut Vec<Location> {
    &mut file.source_code_info.get_or_insert_default().location
}

/// Filters the list at `path`. Comments refer to its items by index, so they are renumbered.
fn retain<T>(
    items: &mut Vec<T>,
    path: &[i32],
    locations: &mut Vec<Location>,
    keep: impl Fn(&T) -> bool,
) {
    while let Some(index) = items.iter().position(|item| !keep(item)) {
        items.remove(index);
        let removed = i32::try_from(index).expect("a short list");
        let removed_path = [path, &[removed]].concat();
        locations.retain(|location| !location.path.starts_with(&removed_path));
        for location in locations.iter_mut().filter(|location| location.path.starts_with(path)) {
            if let Some(index) = location.path.get_mut(path.len())
                && *index > removed
            {
                *index -= 1;
            }
        }
    }
}

/// Reduces released types and services to their released members.
#[derive(Default)]
struct ReleaseFilter {
    /// The source locations of the current file.
    locations: Vec<Location>,
    /// Top-level types and services that differ between `v1` and `latest`.
    extended: BTreeSet<String>,
    /// Types that can be extended in `v1`. Their nested types inherit the attribute.
    non_exhaustive: Vec<String>,
}

impl ReleaseFilter {
    fn file(&mut self, mut file: FileDescriptorProto) -> FileDescriptorProto {
        self.locations = std::mem::take(locations(&mut file));
        self.messages("", &[FILE_MESSAGES], &mut file.message_type);
        self.enums("", &[FILE_ENUMS], &mut file.enum_type);
        for (index, service) in (0..).zip(&mut file.service) {
            let (name, path) = (service.name().to_owned(), [FILE_SERVICES, index]);
            if !self.members(&name, &path, &mut service.method, |it| it.name().to_owned()) {
                self.extended.insert(name);
            }
        }
        retain(&mut file.service, &[FILE_SERVICES], &mut self.locations, |service| {
            released_members(service.name()).is_some()
        });
        *locations(&mut file) = std::mem::take(&mut self.locations);
        file
    }

    fn messages(&mut self, scope: &str, path: &[i32], messages: &mut [DescriptorProto]) {
        for (index, message) in (0..).zip(messages) {
            let (name, path) = (format!("{scope}{}", message.name()), [path, &[index]].concat());
            if self.members(&name, &path, &mut message.field, |it| it.number().to_string()) {
                let (scope, nested) = (format!("{name}."), |list| [&path[..], &[list]].concat());
                self.messages(&scope, &nested(NESTED_MESSAGES), &mut message.nested_type);
                self.enums(&scope, &nested(NESTED_ENUMS), &mut message.enum_type);
            } else {
                self.non_exhaustive.push(name);
            }
        }
    }

    fn enums(&mut self, scope: &str, path: &[i32], enums: &mut [EnumDescriptorProto]) {
        for (index, item) in (0..).zip(enums) {
            let (name, path) = (format!("{scope}{}", item.name()), [path, &[index]].concat());
            if !self.members(&name, &path, &mut item.value, |it| it.number().to_string()) {
                self.non_exhaustive.push(name);
            }
        }
    }

    /// Removes the members that were added after the release. Returns false if `name` is unlisted.
    fn members<T>(
        &mut self,
        name: &str,
        path: &[i32],
        members: &mut Vec<T>,
        key: fn(&T) -> String,
    ) -> bool {
        let Some(released) = released_members(name) else { return false };
        if members.len() > released.len() {
            self.extended.insert(top_level(name).to_owned());
        }
        let is_released = |member: &T| released.contains(&key(member).as_str());
        retain(members, &[path, &[MEMBERS]].concat(), &mut self.locations, is_released);
        assert_eq!(members.len(), released.len(), "a released member of {name} is missing");
        true
    }
}

/// Returns the outermost type in a name, which may be fully qualified.
fn top_level(name: &str) -> &str {
    name.trim_start_matches(".kontiki.v1.").split('.').next().unwrap_or_default()
}

fn contains_any(message: &DescriptorProto, types: &BTreeSet<String>) -> bool {
    message.field.iter().any(|field| types.contains(top_level(field.type_name())))
        || message.nested_type.iter().any(|nested| contains_any(nested, types))
}

fn builder(non_exhaustive: &[String]) -> Builder {
    let builder = tonic_prost_build::configure().bytes(".").build_transport(false);
    non_exhaustive.iter().fold(builder.codec_path("crate::codec::Codec"), |builder, name| {
        builder.type_attribute(format!(".{PACKAGE}.{name}"), "#[non_exhaustive]")
    })
}

/// Returns the code for the files of one package.
fn compile(builder: Builder, file: Vec<FileDescriptorProto>) -> String {
    let directory = tempfile::tempdir().expect("a temporary directory can be created");
    let output = directory.path().join(format!("{}.rs", file[0].package()));
    let builder = builder.emit_rerun_if_changed(false).out_dir(directory.path());
    builder.compile_fds(FileDescriptorSet { file }).expect("code generation succeeds");
    let code = std::fs::read_to_string(output).expect("the generated file exists");
    with_shared_transport(&code, "crate::unary")
}

/// Returns the code of `latest`: extended types, the messages and clients that use them, and all
/// servers. Everything else refers to `v1`, so that it is compiled only once.
fn latest(mut files: Vec<FileDescriptorProto>, filter: ReleaseFilter) -> String {
    let ReleaseFilter { mut extended, non_exhaustive, .. } = filter;
    let messages = || files.iter().flat_map(|file| &file.message_type);
    while let Some(outer) =
        messages().find(|it| !extended.contains(it.name()) && contains_any(it, &extended))
    {
        extended.insert(outer.name().to_owned());
    }
    let enums = files.iter().flat_map(|file| &file.enum_type).map(|it| it.name());
    let mut servers = builder(&non_exhaustive).build_client(false);
    for name in messages().map(|it| it.name()).chain(enums).filter(|it| !extended.contains(*it)) {
        servers = servers.extern_path(format!(".{PACKAGE}.{name}"), format!("crate::v1::{name}"));
    }
    let servers = without_async_trait(&compile(servers, files.clone()));

    let is_affected = |method: &MethodDescriptorProto| {
        [method.input_type(), method.output_type()]
            .iter()
            .any(|it| extended.contains(top_level(it)))
    };
    for file in &mut files {
        let mut services = std::mem::take(&mut file.service);
        retain(&mut services, &[FILE_SERVICES], locations(file), |service| {
            extended.contains(service.name()) || service.method.iter().any(is_affected)
        });
        file.service = services;
    }
    let clients = builder(&[]).build_server(false);
    servers + &compile(clients.extern_path(format!(".{PACKAGE}"), "crate::latest"), files)
}

struct Output {
    v1: String,
    latest: String,
    node: String,
    descriptors: Vec<u8>,
}

fn generate(sources: &Path) -> Output {
    let mut compiler = protox::Compiler::new([sources]).expect("the directory exists");
    compiler.include_source_info(true).include_imports(true);
    compiler.open_files(FILES).expect("the .proto files are valid");
    let set = compiler.file_descriptor_set();
    let descriptors = set.encode_to_vec();
    let (public, node): (Vec<_>, _) = set.file.into_iter().partition(|it| it.package() == PACKAGE);
    let mut filter = ReleaseFilter::default();
    let released = public.iter().map(|file| filter.file(file.clone())).collect();
    Output {
        v1: compile(builder(&filter.non_exhaustive), released),
        latest: latest(public, filter),
        node: without_async_trait(&compile(builder(&[]), node)),
        descriptors,
    }
}

#[test]
fn generated_code_matches_the_proto_files() {
    let Output { v1, latest, node, descriptors } = generate(Path::new(ROOT));
    for (file, fresh) in [
        ("kontiki.v1.rs", v1.into_bytes()),
        ("kontiki.v1.latest.rs", latest.into_bytes()),
        ("kontiki.node.v1.rs", node.into_bytes()),
        ("kontiki.descriptors", descriptors),
    ] {
        let committed = Path::new(ROOT).join("generated").join(file);
        if std::env::var_os(WRITE).is_some() {
            std::fs::write(&committed, &fresh).expect("the output directory is writable");
        }
        assert!(
            std::fs::read(committed).expect("the generated file exists") == fresh,
            "proto/generated/{file} is out of date: run this test with {WRITE}=1 and commit the \
             result"
        );
    }
}

#[test]
fn additions_to_released_types_and_services_appear_only_in_latest() {
    let call = "(WhoAmIRequest) returns (WhoAmIResponse);";
    // The text to insert after, the addition, and its generated code.
    let additions = [
        ("message Quota {", "// A comment.\nstring added_field = 99;", "pub added_field:"),
        ("message Quota {", "optional bool added_option = 98;", "pub added_option:"),
        ("message Quota {", "map<string, bool> added_map = 97;", "pub added_map:"),
        ("message Numbered {", "bool added_nested = 99;", "pub added_nested:"),
        ("oneof who {", "string added_case = 99;", "AddedCase("),
        ("RIGHT_READ = 1;", "RIGHT_ADDED = 99;", "Added = 99"),
        ("service Access {", &format!("rpc AddedCall{call}"), "pub async fn added_call("),
        ("kontikiv1\";", &format!("service Added {{ rpc Call{call} }}"), "pub mod added_client"),
    ];
    let sources = tempfile::tempdir().unwrap();
    for file in FILES {
        let mut text = std::fs::read_to_string(Path::new(ROOT).join(file)).unwrap();
        for (after, addition, _) in additions.iter().filter(|_| file.ends_with("access.proto")) {
            text = text.replace(after, &format!("{after}\n{addition}"));
        }
        let copy = sources.path().join(file);
        std::fs::create_dir_all(copy.parent().unwrap()).unwrap();
        std::fs::write(copy, text).unwrap();
    }
    let Output { v1, latest, .. } = generate(sources.path());
    assert!(v1 == generate(Path::new(ROOT)).v1, "the code of `v1` has changed");
    for (_, _, code) in additions {
        assert!(latest.contains(code), "{code}");
    }
    // This message contains `Quota` indirectly.
    assert!(latest.contains("pub struct ListUsersResponse {"));
    assert!(!latest.contains("pub struct DeleteRoleRequest {"));
    assert!(v1.contains("#[async_trait]") && !latest.contains("#[async_trait]"));
}

#[test]
fn a_new_message_is_non_exhaustive() {
    let code = include_str!("../generated/kontiki.v1.rs");
    let is_non_exhaustive = |name: &str| {
        let (before, _) = code.split_once(&format!("pub struct {name} {{")).expect("generated");
        let mut attributes = before.lines().rev().take_while(|line| line.starts_with("#["));
        attributes.any(|line| line == "#[non_exhaustive]")
    };
    assert!(is_non_exhaustive("AddShardsRequest"));
    assert!(!is_non_exhaustive("ProduceRequest"));
}
