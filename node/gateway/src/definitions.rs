//! The gRPC calls that need the rules of other gateways, such as Kafka's topic configs and
//! RabbitMQ's policies. The server passes their implementation to the gRPC gateway, so that a
//! change to those gateways does not recompile it.

use futures_util::future::BoxFuture;
use kontiki_broker::{Error, Session};
use kontiki_proto::v1;

/// Serves the calls that declare objects. `kontiki-definitions` implements it.
pub trait DefinitionHandler: Sync {
    /// Returns the definitions of the cluster's objects.
    fn export<'a>(
        &self,
        session: &'a Session,
        request: v1::ExportDefinitionsRequest,
    ) -> BoxFuture<'a, Result<v1::ExportDefinitionsResponse, Error>>;

    /// Returns the changes that make the cluster match the definitions.
    fn plan<'a>(
        &self,
        session: &'a Session,
        request: v1::PlanDefinitionsRequest,
    ) -> BoxFuture<'a, Result<v1::PlanDefinitionsResponse, Error>>;

    /// Makes one object match its definition, or deletes it.
    fn apply<'a>(
        &self,
        session: &'a Session,
        request: v1::ApplyDefinitionRequest,
    ) -> BoxFuture<'a, Result<v1::ApplyDefinitionResponse, Error>>;

    /// Returns the owner of a queue or topic, if it has one and the client may see it.
    fn owner(&self, session: &Session, name: &str, is_queue: bool) -> Option<String>;

    /// Makes a mirror match the partitions and configs of its source topic.
    fn sync_mirror<'a>(
        &self,
        session: &'a Session,
        request: v1::SyncMirrorRequest,
    ) -> BoxFuture<'a, Result<v1::SyncMirrorResponse, Error>>;
}
