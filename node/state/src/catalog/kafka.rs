//! Kafka's ACLs as a form of rules, and the commands of Kafka's admin clients.

use kontiki_storage::id::ShardId;
use minicbor::{Decode, Encode};

use super::ReplicaOrder;
use super::access::{
    AclOperation, Kind, ResourceNames, Right, Rights, Rule, RuleRow, RuleSubject, ScramHash,
    ScramKeys,
};
use super::client_quota::{QuotaEntity, RateChange};
use super::configs::{ConfigChanges, ConfigResource};

/// The operations that have a right of the same name.
const RIGHTS: [(AclOperation, Right); 6] = [
    (AclOperation::Read, Right::Read),
    (AclOperation::Write, Right::Write),
    (AclOperation::Create, Right::Create),
    (AclOperation::Delete, Right::Delete),
    (AclOperation::Alter, Right::Alter),
    (AclOperation::Describe, Right::Describe),
];

/// A Kafka ACL for all hosts. ACLs sort by resource.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct Acl {
    /// The resource type: a topic, a group, a transactional id or the cluster.
    #[n(0)]
    pub kind: Kind,
    /// The resource names. The empty prefix is Kafka's wildcard.
    #[n(1)]
    pub names: ResourceNames,
    /// One user or all users.
    #[n(2)]
    pub subject: RuleSubject,
    /// The operation.
    #[n(3)]
    pub operation: AclOperation,
    /// Whether the ACL allows or denies.
    #[n(4)]
    pub allow: bool,
}

impl Acl {
    /// Returns the rule with this ACL's subject, decision and resource, and the given rights.
    pub fn rule(&self, rights: Rights) -> Rule {
        let (subject, names) = (self.subject.clone(), self.names.clone());
        Rule { subject, allow: self.allow, rights, kind: Some(self.kind), names }
    }

    /// Returns the rights that have the name of the operation.
    pub fn named_rights(&self) -> Rights {
        match RIGHTS.iter().find(|(operation, _)| *operation == self.operation) {
            Some((_, right)) => Rights::of(&[*right]),
            None if self.operation == AclOperation::All => Rights::ALL,
            None => Rights::default(),
        }
    }
}

impl RuleRow {
    /// Returns the ACLs as which Kafka clients see the rule: the one that it was created as, or one
    /// for each right. A rule that ACLs cannot express has none.
    pub fn acls(&self) -> Vec<Acl> {
        let Rule { subject, allow, rights, kind, names } = &self.rule;
        let Some(kind) = *kind else { return Vec::new() };
        let acl = |operation| Acl {
            kind,
            names: names.clone(),
            subject: subject.clone(),
            operation,
            allow: *allow,
        };
        if let Some(operation) = self.acl {
            return vec![acl(operation)];
        }
        let is_expressible = matches!(kind, Kind::Topic | Kind::Group | Kind::Transaction)
            && !matches!(subject, RuleSubject::Role(_))
            && !matches!(subject, RuleSubject::User(name) if name == "*")
            && !matches!(names, ResourceNames::Exact(name) if name.is_empty() || name == "*");
        if !is_expressible {
            return Vec::new();
        }
        if *rights == Rights::ALL {
            return vec![acl(AclOperation::All)];
        }
        // Browsing a topic is reading it.
        let reads = kind == Kind::Topic && rights.has(Right::Browse);
        let rights = if reads { rights.with(Right::Read) } else { *rights };
        let granted = RIGHTS.iter().filter(|(_, right)| rights.has(*right));
        granted.map(|(operation, _)| acl(*operation)).collect()
    }
}

/// A change that a Kafka admin client has requested. The proposer validates it.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum KafkaCommand {
    /// Adds the ACLs that do not exist yet.
    #[n(0)]
    CreateAcls(#[n(0)] Vec<Acl>),
    /// Removes ACLs. Another rule that [appears as](RuleRow::acls) one of them loses that right.
    #[n(1)]
    DeleteAcls(#[n(0)] Vec<Acl>),
    /// Sets or deletes SCRAM credentials. Creates the user if it does not exist.
    #[n(2)]
    AlterScram {
        /// The user name.
        #[n(0)]
        user: String,
        /// The new credentials; `None` deletes the existing ones.
        #[n(1)]
        changes: Vec<(ScramHash, Option<ScramKeys>)>,
    },
    /// Changes the rates of a client quota.
    #[n(3)]
    AlterClientQuota {
        /// The clients that the quota applies to.
        #[n(0)]
        entity: QuotaEntity,
        /// The rates to change.
        #[n(1)]
        changes: Vec<RateChange>,
    },
    /// Sets and deletes configs.
    #[n(4)]
    AlterConfigs {
        /// The type of the resource.
        #[n(0)]
        resource: ConfigResource,
        /// The name of the group or broker.
        #[n(1)]
        name: String,
        /// The configs to change.
        #[n(2)]
        changes: ConfigChanges,
    },
    /// Sets the order of a shard's replicas.
    #[n(5)]
    OrderReplicas {
        /// The shard.
        #[cbor(n(0), with = "crate::codec::id")]
        shard: ShardId,
        /// The new order; partitions that it omits keep theirs. `None` removes all orders.
        #[n(1)]
        order: Option<ReplicaOrder>,
    },
}
