//! gRPC server reflection, v1 and v1alpha. The node-to-node API is not exposed.
//!
//! This does not use tonic-reflection, which ends the stream at an unknown symbol: a client that
//! looks up several symbols on one stream, as the protocol allows, would lose the remaining
//! responses.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use prost::Message;
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto, FileDescriptorSet};
use tonic::server::NamedService as _;
use tonic::service::Routes;
use tonic::{Code, Request, Response, Status, Streaming};
use tonic_reflection::pb::{v1, v1alpha};

use crate::authentication::{AuthenticatedService, CallAuthenticator};
use crate::routes::add_named;

const PUBLIC_PACKAGE: &str = "kontiki.v1";
const DESCRIPTORS_ARE_VALID: &str = "the descriptors are generated with the code";

/// Adds both reflection services to the routes.
pub(super) fn add(routes: Routes, authenticator: &Arc<CallAuthenticator>) -> Routes {
    let (v1, alpha) = services();
    let v1 = AuthenticatedService::new(authenticator, move |_| v1.clone());
    let alpha = AuthenticatedService::new(authenticator, move |_| alpha.clone());
    [(V1Alpha::NAME, alpha), (V1::NAME, v1)].into_iter().fold(routes, add_named)
}

type V1 = v1::server_reflection_server::ServerReflectionServer<Reflection>;
type V1Alpha = v1alpha::server_reflection_server::ServerReflectionServer<Reflection>;

fn services() -> (V1, V1Alpha) {
    let gzip = tonic::codec::CompressionEncoding::Gzip;
    (V1::new(Reflection).accept_compressed(gzip), V1Alpha::new(Reflection).accept_compressed(gzip))
}

/// Returns the file descriptors of the public API and of the health service.
fn public_files() -> Vec<FileDescriptorProto> {
    let set = |encoded| FileDescriptorSet::decode(encoded).expect(DESCRIPTORS_ARE_VALID).file;
    let own_files = set(kontiki_proto::DESCRIPTORS).into_iter();
    let public = own_files.filter(|file| file.package() == PUBLIC_PACKAGE);
    public.chain(set(tonic_health::pb::FILE_DESCRIPTOR_SET)).collect()
}

/// The reflection service.
#[derive(Debug, Clone)]
struct Reflection;

/// Indexed at the first request, which most nodes never get.
static FILES: LazyLock<Files> = LazyLock::new(|| Files::new(&public_files()));

/// Encoded file descriptors, indexed by file name and by declared symbol.
#[derive(Debug, Default)]
struct Files {
    files: BTreeMap<String, Arc<[u8]>>,
    symbols: BTreeMap<String, Arc<[u8]>>,
    services: Vec<String>,
}

impl Files {
    fn new(files: &[FileDescriptorProto]) -> Self {
        let mut all = Self::default();
        for file in files {
            let encoded: Arc<[u8]> = file.encode_to_vec().into();
            for name in symbols(file) {
                all.symbols.insert(name, encoded.clone());
            }
            let services = file.service.iter();
            let services = services.map(|service| format!("{}.{}", file.package(), service.name()));
            all.services.extend(services);
            all.files.insert(file.name().to_owned(), encoded);
        }
        all
    }
}

/// Returns the full names of all symbols that a file declares.
fn symbols(file: &FileDescriptorProto) -> Vec<String> {
    let mut names = Vec::new();
    for message in &file.message_type {
        add_message(file.package(), message, &mut names);
    }
    for values in &file.enum_type {
        add_enum(file.package(), values, &mut names);
    }
    for service in &file.service {
        let name = format!("{}.{}", file.package(), service.name());
        names.extend(service.method.iter().map(|method| format!("{name}.{}", method.name())));
        names.push(name);
    }
    names
}

fn add_message(outer: &str, message: &DescriptorProto, names: &mut Vec<String>) {
    let name = format!("{outer}.{}", message.name());
    for nested in &message.nested_type {
        add_message(&name, nested, names);
    }
    for values in &message.enum_type {
        add_enum(&name, values, names);
    }
    names.extend(message.field.iter().map(|field| format!("{name}.{}", field.name())));
    names.extend(message.oneof_decl.iter().map(|choice| format!("{name}.{}", choice.name())));
    names.push(name);
}

fn add_enum(outer: &str, values: &EnumDescriptorProto, names: &mut Vec<String>) {
    let name = format!("{outer}.{}", values.name());
    names.extend(values.value.iter().map(|value| format!("{name}.{}", value.name())));
    names.push(name);
}

/// Implements the service for one protocol version. Both versions have identical messages but
/// distinct Rust types.
macro_rules! serve {
    ($version:ident) => {
        impl Files {
            fn $version(
                &self,
                request: $version::ServerReflectionRequest,
            ) -> $version::ServerReflectionResponse {
                use $version::server_reflection_request::MessageRequest;
                use $version::server_reflection_response::MessageResponse;
                let failed = |code: Code, message: String| {
                    let error_code = code as i32;
                    MessageResponse::ErrorResponse($version::ErrorResponse {
                        error_code,
                        error_message: message,
                    })
                };
                let file = |found: Option<&Arc<[u8]>>, what: &str, name: &str| match found {
                    Some(file) => {
                        MessageResponse::FileDescriptorResponse($version::FileDescriptorResponse {
                            file_descriptor_proto: vec![file.to_vec()],
                        })
                    }
                    None => failed(Code::NotFound, format!("{what} {name:?} not found")),
                };
                let response = match &request.message_request {
                    Some(MessageRequest::FileByFilename(name)) => {
                        file(self.files.get(name), "file", name)
                    }
                    Some(MessageRequest::FileContainingSymbol(name)) => {
                        file(self.symbols.get(name), "symbol", name)
                    }
                    Some(MessageRequest::FileContainingExtension(extension)) => {
                        file(None, "extension of", &extension.containing_type)
                    }
                    // No message in this API has extensions.
                    Some(MessageRequest::AllExtensionNumbersOfType(name)) => {
                        MessageResponse::AllExtensionNumbersResponse(
                            $version::ExtensionNumberResponse {
                                base_type_name: name.clone(),
                                extension_number: Vec::new(),
                            },
                        )
                    }
                    Some(MessageRequest::ListServices(_)) => {
                        let services = self.services.iter().cloned();
                        MessageResponse::ListServicesResponse($version::ListServiceResponse {
                            service: services
                                .map(|name| $version::ServiceResponse { name })
                                .collect(),
                        })
                    }
                    None => failed(Code::InvalidArgument, "message_request is not set".to_owned()),
                };
                $version::ServerReflectionResponse {
                    valid_host: request.host.clone(),
                    original_request: Some(request),
                    message_response: Some(response),
                }
            }
        }

        #[tonic::async_trait]
        impl $version::server_reflection_server::ServerReflection for Reflection {
            type ServerReflectionInfoStream =
                BoxStream<'static, Result<$version::ServerReflectionResponse, Status>>;

            async fn server_reflection_info(
                &self,
                requests: Request<Streaming<$version::ServerReflectionRequest>>,
            ) -> Result<Response<Self::ServerReflectionInfoStream>, Status> {
                let files: &Files = &FILES;
                let responses =
                    requests.into_inner().map(move |request| Ok(files.$version(request?)));
                Ok(Response::new(responses.boxed()))
            }
        }
    };
}

serve!(v1);
serve!(v1alpha);

#[cfg(test)]
mod tests {
    use v1::server_reflection_client::ServerReflectionClient;
    use v1::server_reflection_request::MessageRequest;
    use v1::server_reflection_response::MessageResponse;

    use super::*;

    #[test]
    fn exactly_the_public_api_is_exposed() {
        let files = public_files();
        let known = Files::new(&files);
        let mut services = known.services;
        services.sort_unstable();
        assert_eq!(
            services,
            [
                "grpc.health.v1.Health",
                "kontiki.v1.Access",
                "kontiki.v1.Backup",
                "kontiki.v1.Cluster",
                "kontiki.v1.Definitions",
                "kontiki.v1.Events",
                "kontiki.v1.Exchanges",
                "kontiki.v1.Feeds",
                "kontiki.v1.Groups",
                "kontiki.v1.Inspection",
                "kontiki.v1.Log",
                "kontiki.v1.Lookups",
                "kontiki.v1.Mirrors",
                "kontiki.v1.PubSub",
                "kontiki.v1.Queue",
                "kontiki.v1.Requests",
                "kontiki.v1.Schemas",
                "kontiki.v1.Topics",
                "kontiki.v1.Tracking",
                "kontiki.v1.Transactions",
            ]
        );
        for import in files.iter().flat_map(|file| &file.dependency) {
            assert!(known.files.contains_key(import), "{import} is imported but not exposed");
        }
    }

    #[tokio::test]
    async fn the_stream_continues_after_an_unknown_symbol() {
        let messages = [
            MessageRequest::FileContainingSymbol("kontiki.v1.Nothing".to_owned()),
            MessageRequest::FileByFilename("nothing.proto".to_owned()),
            MessageRequest::FileContainingExtension(v1::ExtensionRequest::default()),
            MessageRequest::FileContainingSymbol("kontiki.v1.Queue.Send".to_owned()),
            MessageRequest::FileContainingSymbol("kontiki.v1.ErrorKind".to_owned()),
            MessageRequest::ListServices(String::new()),
        ];
        let requests = messages.map(|message| v1::ServerReflectionRequest {
            host: "h".to_owned(),
            message_request: Some(message),
        });
        let nothing = v1::ServerReflectionRequest::default();
        let requests = requests.into_iter().chain([nothing]);
        let mut client = ServerReflectionClient::new(services().0);
        let responses = client.server_reflection_info(tokio_stream::iter(requests)).await;
        let responses: Vec<_> = responses.expect("the call succeeds").into_inner().collect().await;
        let summaries: Vec<String> = responses
            .into_iter()
            .map(|response| match response.expect("the stream continues").message_response {
                Some(MessageResponse::ErrorResponse(error)) => {
                    format!("{}: {}", error.error_code, error.error_message)
                }
                Some(MessageResponse::FileDescriptorResponse(files)) => {
                    let file = FileDescriptorProto::decode(&*files.file_descriptor_proto[0]);
                    file.expect("a valid descriptor").name().to_owned()
                }
                Some(MessageResponse::ListServicesResponse(list)) => list.service.len().to_string(),
                other => panic!("{other:?}"),
            })
            .collect();
        assert_eq!(
            summaries,
            [
                "5: symbol \"kontiki.v1.Nothing\" not found",
                "5: file \"nothing.proto\" not found",
                "5: extension of \"\" not found",
                "kontiki/v1/queue.proto",
                "kontiki/v1/errors.proto",
                "20",
                "3: message_request is not set",
            ]
        );
    }
}
