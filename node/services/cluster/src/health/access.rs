//! The problems of token issuers, restored users and the access rules of streams.

use std::collections::BTreeMap;

use kontiki_state::catalog::Catalog;
use kontiki_storage::id::NodeId;

use super::problems::{Problem, ProblemKind, problem};
use super::{ClusterView, IssuerReport, Reports};

pub(super) fn problems(catalog: &Catalog, view: &ClusterView, own: &IssuerReport) -> Vec<Problem> {
    let mut problems = missing_keys(&view.reports);
    problems.extend(failing_issuers(view.observer, own));
    problems.extend(users_in_doubt(catalog));
    problems
}

/// Reports the issuers whose tokens only some nodes accept, which stops a rolling restart. If no
/// node has keys, a restart loses nothing, and may be needed to correct the settings.
fn missing_keys(reports: &Reports) -> Vec<Problem> {
    let mut keyless = BTreeMap::<&String, Vec<NodeId>>::new();
    for (node, report) in reports {
        report.keyless_issuers.iter().for_each(|it| keyless.entry(it).or_default().push(*node));
    }
    keyless.retain(|_, nodes| nodes.len() < reports.len());
    let describe = |(issuer, nodes): (&String, Vec<NodeId>)| {
        let ids = Vec::from_iter(nodes.iter().map(NodeId::to_string)).join(", ");
        let text = format!("tokens of {issuer} are refused for lack of signing keys on node {ids}");
        let advice = "restart no other node until the issuer is reachable from there. To continue \
                      without it, put its keys in a jwks_file";
        Problem { nodes, ..problem(ProblemKind::IssuerKeysMissing, text, advice) }
    };
    keyless.into_iter().map(describe).collect()
}

fn failing_issuers(node: NodeId, (failures, keyless): &IssuerReport) -> Option<Problem> {
    failures.first()?;
    let text = format!("node {node} cannot fetch the signing keys of {}", failures.join("; "));
    let effect = match keyless.join(" and ").as_str() {
        "" => "Known keys remain valid".to_owned(),
        issuers => format!("Until then, it refuses all tokens of {issuers}"),
    };
    let advice = format!(
        "check the issuer, and restore the node's route to it. {effect}. Passwords are not affected"
    );
    Some(Problem { nodes: vec![node], ..problem(ProblemKind::IssuerFailing, text, advice) })
}

/// The text names no user, because more clients may read it than may list users.
fn users_in_doubt(catalog: &Catalog) -> Option<Problem> {
    let count = Some(catalog.users_in_doubt()).filter(|count| *count > 0)?;
    let text = format!(
        "a backup did not tell whether {count} of the users are local, and tokens with their \
         names do not get their roles"
    );
    let advice = "find the origin `unknown` in `kontiki user list`, and run `kontiki user alter \
                  NAME --external` if the user logs in with a token, or else `kontiki user alter \
                  NAME --local`";
    Some(problem(ProblemKind::UsersInDoubt, text, advice))
}

/// The text names no stream, because more clients may read it than may read the stores.
pub(super) fn unenforced_rules(reports: &Reports) -> Option<Problem> {
    let reporting = reports.iter().filter(|(_, report)| report.unenforced_rules > 0);
    let (nodes, counts): (Vec<NodeId>, Vec<u64>) =
        reporting.map(|(node, report)| (*node, report.unenforced_rules)).unzip();
    nodes.first()?;
    let text = format!(
        "the $acl of at least {} of the event streams restricts reads, which is not enforced: \
         whoever may read a store reads all its streams",
        counts.iter().sum::<u64>()
    );
    let ids = Vec::from_iter(nodes.iter().map(NodeId::to_string)).join(", ");
    let advice = format!(
        "find `$acl` in the log of node {ids}, and move confidential streams to a store of their \
         own. Then remove $r and $mr from their metadata, or append {{}} to $settings"
    );
    Some(Problem { nodes, ..problem(ProblemKind::UnenforcedAcl, text, advice) })
}

#[cfg(test)]
mod tests {
    use kontiki_proto::node::StatusResponse;

    use super::*;

    #[test]
    fn missing_keys_are_a_fault_while_another_node_has_them() {
        let affected = |lacks: [bool; 3]| {
            let report = |lacks: bool| {
                let keyless_issuers = Vec::from_iter(lacks.then(|| "https://id".to_owned()));
                StatusResponse { keyless_issuers, ..StatusResponse::default() }.into()
            };
            let reports = (1..).map(NodeId).zip(lacks.map(report)).collect();
            Vec::from_iter(missing_keys(&reports).into_iter().flat_map(|it| it.nodes))
        };
        assert_eq!(affected([false, false, false]), []);
        assert_eq!(affected([true, false, true]), [NodeId(1), NodeId(3)]);
        assert_eq!(affected([true, true, true]), []);
    }
}
