//! The meaning of Kafka's ACLs in terms of rights.
//!
//! Kafka authorizes the configs of a resource separately from the resource, whereas a rule's
//! `alter` and `describe` cover both. An ACL therefore has two sets of rights.

use kontiki_base::Error;
use kontiki_state::catalog::FeatureLevel;
use kontiki_state::catalog::access::{
    AclOperation, Kind, PRINCIPAL_BYTES_MAX, ResourceNames, Right, Rights, Rule, RuleSubject,
    is_user_pattern, resource_name_bytes_max,
};
use kontiki_state::catalog::kafka::Acl;

use crate::roles::is_certificate_user;

/// Returns the rights that an ACL allows or denies on its resource, apart from the configs.
pub(crate) fn resource_rights(acl: &Acl) -> Rights {
    let named = acl.named_rights();
    if !acl.allow {
        // `alter` on a group sets and deletes offsets, which Kafka calls `Read` and `Delete`.
        let changes_offsets = named.has(Right::Read) || named.has(Right::Delete);
        let is_group = acl.kind == Kind::Group;
        return if is_group && changes_offsets { named.with(Right::Alter) } else { named };
    }
    // Rights that Kafka does not have are never granted, such as `read` on the cluster (backups).
    let known = match acl.kind {
        Kind::Topic => Rights::ALL,
        Kind::Group if acl.operation == AclOperation::All => Rights::ALL,
        Kind::Group => Rights::of(&[Right::Read, Right::Delete, Right::Describe]),
        Kind::Transaction => Rights::of(&[Right::Write, Right::Describe]),
        Kind::Cluster => Rights::of(&[Right::Alter, Right::Describe]),
        Kind::Queue | Kind::Exchange | Kind::Subscription | Kind::Access | Kind::Subject => {
            Rights::default()
        }
    };
    Rights(named.0 & known.0)
}

/// Returns the rights that an ACL allows or denies on the configs of its resource.
pub(crate) fn config_rights(acl: &Acl) -> Rights {
    let has_configs = matches!(acl.kind, Kind::Topic | Kind::Group | Kind::Cluster);
    let operations = [
        (AclOperation::AlterConfigs, Right::Alter),
        (AclOperation::DescribeConfigs, Right::Describe),
    ];
    let covered = operations.into_iter().filter(|it| has_configs && covers(acl, it.0));
    covered.fold(Rights::default(), |rights, (_, right)| rights.with(right))
}

fn covers(acl: &Acl, operation: AclOperation) -> bool {
    acl.operation == operation || acl.operation == AclOperation::All
}

/// Whether an ACL concerns `operation` on the cluster. `Create` and `Delete` there are the
/// permissions to create and delete any topic.
pub(crate) fn covers_on_cluster(acl: &Acl, operation: AclOperation) -> bool {
    acl.kind == Kind::Cluster && covers(acl, operation)
}

/// Returns the rules that apply `rights` to the resource of an ACL. Kafka's cluster resource
/// includes users and ACLs.
pub(crate) fn rules(acl: &Acl, rights: Rights) -> Vec<Rule> {
    match acl.kind == Kind::Cluster {
        true => vec![on_all(acl, Kind::Cluster, rights), on_all(acl, Kind::Access, rights)],
        false => vec![acl.rule(rights)],
    }
}

/// Returns a rule with the subject and decision of an ACL, for all resources of a kind.
pub(crate) fn on_all(acl: &Acl, kind: Kind, rights: Rights) -> Rule {
    Rule { kind: Some(kind), names: ResourceNames::Prefix(String::new()), ..acl.rule(rights) }
}

/// Returns the rules as which other protocols list an ACL. There is at least one, so that every ACL
/// can be found and deleted.
pub(crate) fn listed_rules(acl: &Acl) -> Vec<Rule> {
    let mut listed = rules(acl, Rights(resource_rights(acl).0 | config_rights(acl).0));
    listed.retain(|rule| rule.rights != Rights::default());
    let operations = [(AclOperation::Create, Right::Create), (AclOperation::Delete, Right::Delete)];
    let covered = operations.into_iter().filter(|it| acl.allow && covers_on_cluster(acl, it.0));
    listed.extend(covered.map(|(_, right)| on_all(acl, Kind::Topic, Rights::of(&[right]))));
    if listed.is_empty() {
        listed.push(acl.rule(Rights::default()));
    }
    listed
}

/// Checks the principal, the name and the operation of a new ACL.
pub(crate) fn check(acl: &Acl, level: FeatureLevel) -> Result<(), Error> {
    match &acl.subject {
        RuleSubject::User(name) => check_user(name)?,
        RuleSubject::Role(name) => {
            return Err(Error::invalid("principal", format_args!("role {name:?}"), "a user"));
        }
        RuleSubject::AllUsers => {}
    }
    let (ResourceNames::Exact(name) | ResourceNames::Prefix(name)) = &acl.names;
    let bytes_max = resource_name_bytes_max(Some(acl.kind), level);
    if name.len() > bytes_max {
        let expected = format!("at most {bytes_max} bytes");
        return Err(Error::invalid("resource name length", name.len(), &expected));
    }
    if !acl.allow && acl.operation == AclOperation::IdempotentWrite {
        let expected = "Write on the topics: whoever may write may do so idempotently";
        return Err(Error::invalid("denied operation", acl.operation, expected));
    }
    Ok(())
}

/// Rejects a user name that no client can have, because its ACLs and quotas would have no effect.
pub(crate) fn check_user(name: &str) -> Result<(), Error> {
    let is_common_name = |part: &str| part.trim_start().to_ascii_uppercase().starts_with("CN=");
    let expected =
        if !(1..=PRINCIPAL_BYTES_MAX).contains(&name.len()) || name.contains(char::is_control) {
            "1 to 255 bytes without control characters"
        } else if is_user_pattern(name) {
            "an exact name without \"*\""
        } else if name.split(',').any(is_common_name) && !is_certificate_user(name) {
            "CN=NAME alone: only its common name identifies a certificate"
        } else {
            return Ok(());
        };
    Err(Error::invalid("user", format_args!("{:?}", format!("{name:.255}")), expected))
}

/// Formats an ACL for the audit log, such as `acl deny User:ann Read topic prefixed "orders."`.
pub fn format_acl(acl: &Acl) -> String {
    let decision = if acl.allow { "allow" } else { "deny" };
    let subject = match &acl.subject {
        RuleSubject::User(name) => format!("User:{name}"),
        RuleSubject::Role(name) => format!("role:{name}"),
        RuleSubject::AllUsers => "User:*".to_owned(),
    };
    let names = match &acl.names {
        ResourceNames::Exact(name) => format!("{name:?}"),
        ResourceNames::Prefix(prefix) if prefix.is_empty() => "*".to_owned(),
        ResourceNames::Prefix(prefix) => format!("prefixed {prefix:?}"),
    };
    format!("acl {decision} {subject} {} {} {names}", acl.operation, acl.kind)
}
