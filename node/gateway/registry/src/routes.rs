//! The endpoint for each method and path.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, ready};
use http::StatusCode;
use serde_json::json;

use crate::call::Call;
use crate::definition::TYPES;
use crate::error::{ApiError, Result};
use crate::resource::Resource;
use crate::{config, context, converters, schemas, subjects};

/// Starts a request. The future resolves to the body of the response.
pub(crate) fn route<'a>(
    call: &'a Call,
    method: &str,
    resource: Resource<'a>,
) -> BoxFuture<'a, Result> {
    let method = if method == "HEAD" { "GET" } else { method };
    match (method, resource) {
        ("GET" | "POST", Resource::Root) => ready(Ok("{}".to_owned())).boxed(),
        ("GET", Resource::ClusterId) => ready(cluster_id(call)).boxed(),
        ("GET", Resource::Contexts) => context::list(call).boxed(),
        ("GET", Resource::Types) => {
            let names = TYPES.map(|(name, _)| name);
            ready(Ok(json!(names).to_string())).boxed()
        }
        ("GET", Resource::Schemas) => schemas::list(call).boxed(),
        ("GET", Resource::Schema(key)) => schemas::get(call, key).boxed(),
        ("GET", Resource::SchemaText(key)) => schemas::text(call, key).boxed(),
        ("GET", Resource::SchemaSubjects(key)) => schemas::subjects(call, key).boxed(),
        ("GET", Resource::SchemaVersions(key)) => schemas::versions(call, key).boxed(),
        ("GET", Resource::Subjects) => subjects::list(call).boxed(),
        ("POST", Resource::Subject(name)) => subjects::lookup(call, name).boxed(),
        ("DELETE", Resource::Subject(name)) => subjects::delete(call, name, None).boxed(),
        ("GET", Resource::Metadata(name)) => subjects::with_metadata(call, name).boxed(),
        ("GET", Resource::Versions(name)) => subjects::versions(call, name).boxed(),
        ("POST", Resource::Versions(name)) => subjects::register(call, name).boxed(),
        ("GET", Resource::Version(name, at)) => subjects::version(call, name, at).boxed(),
        ("DELETE", Resource::Version(name, at)) => subjects::delete(call, name, Some(at)).boxed(),
        ("GET", Resource::VersionText(name, at)) => subjects::text(call, name, at).boxed(),
        ("GET", Resource::ReferencedBy(name, at)) => subjects::referrers(call, name, at).boxed(),
        ("POST", Resource::Compatibility(name, at)) => subjects::check(call, name, at).boxed(),
        ("GET", Resource::Config(name)) => config::get(call, name).boxed(),
        ("PUT", Resource::Config(name)) => config::set(call, name).boxed(),
        ("DELETE", Resource::Config(name)) => config::reset(call, name).boxed(),
        ("GET", Resource::Mode(name)) => config::get_mode(call, name).boxed(),
        ("PUT", Resource::Mode(name)) => config::set_mode(call, name).boxed(),
        ("DELETE", Resource::Mode(name)) => config::reset_mode(call, name).boxed(),
        ("GET", Resource::Converters(name)) => converters::list(call, name).boxed(),
        ("POST", Resource::Converters(name)) => converters::set(call, name).boxed(),
        ("DELETE", Resource::Converters(name)) => converters::delete(call, name).boxed(),
        _ => ready(Err(ApiError::http(StatusCode::METHOD_NOT_ALLOWED).into())).boxed(),
    }
}

/// Reports the cluster's id in the form that Kafka clients see.
fn cluster_id(call: &Call) -> Result {
    let id = call.session.cluster_id().and_then(|id| u128::from_str_radix(&id, 16).ok());
    let id =
        id.ok_or_else(|| ApiError::new(503, "this node has not joined a cluster yet: retry"))?;
    let id = URL_SAFE_NO_PAD.encode(id.to_be_bytes());
    let clusters = json!({ "kafka-cluster": id, "schema-registry-cluster": "schema-registry" });
    Ok(json!({ "id": "", "scope": { "path": [], "clusters": clusters } }).to_string())
}
