//! Rights over the cluster as a whole. They have no names, so a rule about the names of topics or
//! queues never grants them.

use kontiki_state::catalog::access::{Kind, Names, Rule};

/// The subject of a cluster-wide right.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Nodes, shards, backups and the feature level.
    Cluster,
    /// Users, roles and rules.
    Access,
}

impl Scope {
    pub(crate) const ALL: [Self; 2] = [Self::Cluster, Self::Access];

    /// The scope that a kind of a stored rule stands for; `None` for kinds of named resources.
    #[must_use]
    pub fn of(kind: Kind) -> Option<Self> {
        match kind {
            Kind::Cluster => Some(Self::Cluster),
            Kind::Access => Some(Self::Access),
            Kind::Topic | Kind::Queue | Kind::Exchange | Kind::Subscription | Kind::Group => None,
        }
    }

    /// Its kind in stored rules.
    #[must_use]
    pub fn kind(self) -> Kind {
        match self {
            Self::Cluster => Kind::Cluster,
            Self::Access => Kind::Access,
        }
    }

    /// Whether a rule applies to this scope.
    pub(crate) fn is_subject_of(self, rule: &Rule) -> bool {
        // Stored rules may spell the scope as a name, too.
        let name = self.kind().name();
        match (rule.kind, &rule.names) {
            (Some(kind), Names::Prefix(prefix)) => kind == self.kind() && name.starts_with(prefix),
            (Some(kind), Names::Exactly(exact)) => kind == self.kind() && exact == name,
            (None, Names::Prefix(prefix)) => prefix.is_empty(),
            // Ignoring a stored denial would give its user more rights after an upgrade.
            (None, Names::Exactly(exact)) => !rule.allow && exact == name,
        }
    }
}
