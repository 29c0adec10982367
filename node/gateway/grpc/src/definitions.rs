//! `kontiki.v1.Definitions`: exports and applies the definitions of objects.

use kontiki_broker::Error;
use kontiki_proto::v1;
use kontiki_proto::v1::definitions_server::Definitions;

use super::Service;
use super::call::calls;

calls! {
    impl Definitions {
        timed self::export_definitions(ExportDefinitionsRequest) -> ExportDefinitionsResponse;
        timed self::plan_definitions(PlanDefinitionsRequest) -> PlanDefinitionsResponse;
        timed self::apply_definition(ApplyDefinitionRequest) -> ApplyDefinitionResponse;
    }
}

impl Service {
    /// Returns the `owner` of a queue's or topic's description.
    pub(super) fn owner(&self, name: &str, is_queue: bool) -> String {
        let handler = self.definitions().ok();
        handler.and_then(|it| it.owner(&self.session, name, is_queue)).unwrap_or_default()
    }
}

async fn export_definitions(
    service: &Service,
    request: v1::ExportDefinitionsRequest,
) -> Result<v1::ExportDefinitionsResponse, Error> {
    service.definitions()?.export(&service.session, request).await
}

async fn plan_definitions(
    service: &Service,
    request: v1::PlanDefinitionsRequest,
) -> Result<v1::PlanDefinitionsResponse, Error> {
    service.definitions()?.plan(&service.session, request).await
}

async fn apply_definition(
    service: &Service,
    request: v1::ApplyDefinitionRequest,
) -> Result<v1::ApplyDefinitionResponse, Error> {
    service.definitions()?.apply(&service.session, request).await
}
