//! Cluster-wide rights. They have no resource name, so a rule on topic or queue names never grants
//! them.

use kontiki_state::catalog::access::{Kind, ResourceNames, Rule};

/// The area that a cluster-wide permission covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Nodes, shards, backups and the feature level.
    Cluster,
    /// Users, roles and rules.
    Access,
}

impl Scope {
    pub(crate) const ALL: [Self; 2] = [Self::Cluster, Self::Access];

    /// Returns the cluster-wide permission that a rule's resource kind stands for, or `None` for
    /// kinds such as topics and queues.
    pub fn of(kind: Kind) -> Option<Self> {
        match kind {
            Kind::Cluster => Some(Self::Cluster),
            Kind::Access => Some(Self::Access),
            Kind::Topic
            | Kind::Queue
            | Kind::Exchange
            | Kind::Subscription
            | Kind::Group
            | Kind::Transaction
            | Kind::Subject => None,
        }
    }

    /// Returns the resource kind that access rules use for this cluster-wide permission.
    pub fn kind(self) -> Kind {
        match self {
            Self::Cluster => Kind::Cluster,
            Self::Access => Kind::Access,
        }
    }

    /// Whether a rule applies to this scope.
    pub(crate) fn is_subject_of(self, rule: &Rule) -> bool {
        // A cluster-wide permission has no resource name, so match a rule's name against the name
        // of its kind.
        let name = self.kind().name();
        match (rule.kind, &rule.names) {
            (Some(kind), ResourceNames::Prefix(prefix)) => {
                kind == self.kind() && name.starts_with(prefix)
            }
            (Some(kind), ResourceNames::Exact(exact)) => kind == self.kind() && exact == name,
            (None, ResourceNames::Prefix(prefix)) => prefix.is_empty(),
            // A deny rule with this name but no resource kind still applies. Ignoring such an older
            // rule would grant extra rights after an upgrade.
            (None, ResourceNames::Exact(exact)) => !rule.allow && exact == name,
        }
    }
}
