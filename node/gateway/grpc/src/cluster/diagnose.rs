//! `Cluster.Diagnose`.

use kontiki_broker::Error;
use kontiki_broker::diagnosis::{ClientInfo, Finding, OBJECTS, Query};
use kontiki_proto::v1;

use super::{problem_to_wire, severity_to_wire};
use crate::{Service, size};

pub(super) async fn diagnose(
    service: &Service,
    request: v1::DiagnoseRequest,
) -> Result<v1::DiagnoseResponse, Error> {
    let kind = OBJECTS.into_iter().find(|kind| kind.name() == request.object);
    if kind.is_none() && !request.object.is_empty() {
        return Err(Error::invalid(
            "object",
            "unknown",
            "queue, group, subscription or transaction",
        ));
    }
    let mut query = Query { kind, name: &request.name, ..Query::default() };
    if request.limit > 0 {
        query.limit = request.limit as usize;
    }
    let found = service.session.diagnose(&query).await?;
    let total = found.findings.len() + found.omitted.values().sum::<usize>();
    let findings = found.findings.into_iter().map(finding_to_wire).collect();
    let mut response = v1::DiagnoseResponse {
        findings: size::page(findings, service.options.answer_bytes_max).0,
        ..Default::default()
    };
    response.omitted = (total - response.findings.len()) as u64;
    response.complete = found.is_complete;
    if kind.is_none()
        && request.name.is_empty()
        && let Some(cluster) = service.session.overview()?
    {
        let cluster = service.session.explain_low_disks(cluster).await;
        let problems = cluster.problems.iter().cloned().chain(service.session.grace_notice());
        response.problems = problems.map(problem_to_wire).collect();
        for (node, shortage) in service.session.memory_shortages(&cluster).await {
            response.problems.push(v1::Problem {
                severity: v1::Severity::Warning.into(),
                kind: "low_client_memory".to_owned(),
                text: format!("node {node} is low on client memory: {shortage}"),
                advice: "spread the clients over more nodes, or raise \
                         `broker.memory.client_bytes_max` (docs/runbooks/client-memory.md)"
                    .to_owned(),
                since_ms: cluster.time_ms,
                nodes: vec![node.0],
                shards: Vec::new(),
            });
        }
    }
    Ok(response)
}

fn finding_to_wire(Finding { name, symptom, clients }: Finding) -> v1::Finding {
    v1::Finding {
        kind: symptom.kind.name().into(),
        severity: severity_to_wire(symptom.severity()).into(),
        object: symptom.kind.object().name().into(),
        name,
        count: symptom.count,
        text: symptom.text(),
        advice: symptom.kind.advice().into(),
        clients: clients.into_iter().map(client_to_wire).collect(),
    }
}

fn client_to_wire(client: ClientInfo) -> v1::FindingClient {
    v1::FindingClient {
        name: client.name,
        address: client.address,
        protocol: client.protocol,
        leased: client.leased,
    }
}
