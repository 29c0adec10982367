//! `kontiki.v1.Access`: users, roles and rules.

use kontiki_broker::Error;
use kontiki_broker::access::{
    Kind, LoginKind, NewUser, Question, Quota, QuotaChange, ResourceNames, Right, Rights, Rule,
    RuleRow, RuleSubject, User, UserChange, rule_warning,
};
use kontiki_proto::v1;
use kontiki_proto::v1::access_server::Access;
use kontiki_state::catalog::Origin;
use kontiki_state::catalog::access::ROLES;

use super::Service;
use super::call::calls;

calls! {
    impl Access {
        timed self::who_am_i(WhoAmIRequest) -> WhoAmIResponse;
        timed self::create_user(CreateUserRequest) -> CreateUserResponse;
        timed self::alter_user(AlterUserRequest) -> AlterUserResponse;
        timed self::alter_user_limits(AlterUserLimitsRequest) -> AlterUserLimitsResponse;
        timed self::set_user_origin(SetUserOriginRequest) -> SetUserOriginResponse;
        timed self::delete_user(DeleteUserRequest) -> DeleteUserResponse;
        timed self::list_users(ListUsersRequest) -> ListUsersResponse;
        timed self::create_access_key(CreateAccessKeyRequest) -> CreateAccessKeyResponse;
        timed self::delete_access_key(DeleteAccessKeyRequest) -> DeleteAccessKeyResponse;
        timed self::create_role(CreateRoleRequest) -> CreateRoleResponse;
        timed self::delete_role(DeleteRoleRequest) -> DeleteRoleResponse;
        timed self::list_roles(ListRolesRequest) -> ListRolesResponse;
        timed self::add_rule(AddRuleRequest) -> AddRuleResponse;
        timed self::delete_rule(DeleteRuleRequest) -> DeleteRuleResponse;
        timed self::list_rules(ListRulesRequest) -> ListRulesResponse;
        timed self::check_permission(CheckPermissionRequest) -> CheckPermissionResponse;
    }
}

async fn who_am_i(service: &Service, _: v1::WhoAmIRequest) -> Result<v1::WhoAmIResponse, Error> {
    service.session.who_am_i()?;
    let client = service.session.client();
    let (name, roles) = (client.principal().name().to_owned(), client.listed_roles());
    Ok(v1::WhoAmIResponse { name, roles })
}

async fn create_user(
    service: &Service,
    request: v1::CreateUserRequest,
) -> Result<v1::CreateUserResponse, Error> {
    let v1::CreateUserRequest { name, password, roles, quota } = request;
    let new = NewUser { name, password, roles, quota: quota.map(quota_from_wire) };
    service.session.create_user(new).await?;
    Ok(v1::CreateUserResponse {})
}

async fn alter_user(
    service: &Service,
    request: v1::AlterUserRequest,
) -> Result<v1::AlterUserResponse, Error> {
    let v1::AlterUserRequest { name, password, roles, disabled, quota } = request;
    let (roles, quota) = (roles.map(|roles| roles.names), quota.map(quota_from_wire));
    let change = UserChange { name, password, roles, disabled, quota };
    service.session.alter_user(change).await?;
    Ok(v1::AlterUserResponse {})
}

async fn alter_user_limits(
    service: &Service,
    request: v1::AlterUserLimitsRequest,
) -> Result<v1::AlterUserLimitsResponse, Error> {
    let v1::AlterUserLimitsRequest { name, connections, requests_per_s, bytes_per_s, .. } = request;
    let change = QuotaChange { connections, requests_per_s, bytes_per_s };
    service.session.alter_user_limits(name, change).await?;
    Ok(v1::AlterUserLimitsResponse::default())
}

async fn set_user_origin(
    service: &Service,
    request: v1::SetUserOriginRequest,
) -> Result<v1::SetUserOriginResponse, Error> {
    let known = ORIGINS.iter().find(|(wire, _)| *wire == request.origin());
    let origin = known.map_or(Origin::Unknown, |(_, origin)| *origin);
    service.session.set_user_origin(request.name, origin).await?;
    Ok(v1::SetUserOriginResponse::default())
}

async fn delete_user(
    service: &Service,
    request: v1::DeleteUserRequest,
) -> Result<v1::DeleteUserResponse, Error> {
    service.session.delete_user(request.name.clone()).await?;
    Ok(v1::DeleteUserResponse { paused_feeds: service.session.paused_feeds_of(&request.name) })
}

async fn list_users(
    service: &Service,
    request: v1::ListUsersRequest,
) -> Result<v1::ListUsersResponse, Error> {
    let v1::ListUsersRequest { after, limit } = request;
    let (users, more) = service.session.list_users(&after, limit)?;
    let users = users.iter().map(|user| user_to_wire(user)).collect();
    Ok(v1::ListUsersResponse { users, more })
}

async fn create_access_key(
    service: &Service,
    request: v1::CreateAccessKeyRequest,
) -> Result<v1::CreateAccessKeyResponse, Error> {
    let (id, secret) = service.session.create_access_key(request.user).await?;
    Ok(v1::CreateAccessKeyResponse { id, secret })
}

async fn delete_access_key(
    service: &Service,
    request: v1::DeleteAccessKeyRequest,
) -> Result<v1::DeleteAccessKeyResponse, Error> {
    let v1::DeleteAccessKeyRequest { user, id } = request;
    service.session.delete_access_key(user, id).await?;
    Ok(v1::DeleteAccessKeyResponse {})
}

async fn create_role(
    service: &Service,
    request: v1::CreateRoleRequest,
) -> Result<v1::CreateRoleResponse, Error> {
    service.session.create_role(request.name).await?;
    Ok(v1::CreateRoleResponse {})
}

async fn delete_role(
    service: &Service,
    request: v1::DeleteRoleRequest,
) -> Result<v1::DeleteRoleResponse, Error> {
    service.session.delete_role(request.name).await?;
    Ok(v1::DeleteRoleResponse {})
}

async fn list_roles(
    service: &Service,
    _: v1::ListRolesRequest,
) -> Result<v1::ListRolesResponse, Error> {
    let created = service.session.list_roles()?;
    let built_in = ROLES.map(str::to_owned).into_iter();
    let names = built_in.chain(created.into_iter().map(|role| role.name)).collect();
    Ok(v1::ListRolesResponse { names })
}

async fn add_rule(
    service: &Service,
    request: v1::AddRuleRequest,
) -> Result<v1::AddRuleResponse, Error> {
    let rule = requested_rule(request)?;
    let warning = rule_warning(&rule).unwrap_or_default();
    let (rule_id, existed) = service.session.add_rule(rule).await?;
    Ok(v1::AddRuleResponse { rule_id, existed, warning })
}

async fn delete_rule(
    service: &Service,
    request: v1::DeleteRuleRequest,
) -> Result<v1::DeleteRuleResponse, Error> {
    service.session.delete_rule(request.rule_id).await?;
    Ok(v1::DeleteRuleResponse {})
}

async fn list_rules(
    service: &Service,
    _: v1::ListRulesRequest,
) -> Result<v1::ListRulesResponse, Error> {
    let rules = service.session.list_rules()?;
    let rules = rules.iter().map(|row| rule_to_wire(row)).collect();
    Ok(v1::ListRulesResponse { rules })
}

async fn check_permission(
    service: &Service,
    request: v1::CheckPermissionRequest,
) -> Result<v1::CheckPermissionResponse, Error> {
    let right = RIGHTS.iter().find(|(wire, _)| *wire == request.right()).map(|it| it.1);
    let right = right.ok_or_else(|| Error::invalid("right", request.right, "one permission"))?;
    let kind = KINDS.iter().find(|(wire, _)| *wire == request.kind()).map(|it| it.1);
    let kind = kind.ok_or_else(|| Error::invalid("kind", request.kind, "one resource kind"))?;
    let logins = [
        (v1::LoginKind::Password, LoginKind::Password),
        (v1::LoginKind::AccessKey, LoginKind::AccessKey),
        (v1::LoginKind::Token, LoginKind::Token { roles: request.token_roles.clone() }),
        (v1::LoginKind::Certificate, LoginKind::Certificate),
    ];
    let login = logins.iter().find(|(wire, _)| *wire == request.login()).map(|it| it.1.clone());
    if login.is_none() && request.login != 0 {
        return Err(Error::invalid("login", request.login, "a known kind of login"));
    }
    if !request.token_roles.is_empty() && request.login() != v1::LoginKind::Token {
        return Err(Error::invalid("token_roles", "set", "none, unless the login is a token"));
    }
    let question = Question { user: &request.user, login, right, kind, name: &request.name };
    let decision = service.session.check_permission(&question)?;
    let mut response = v1::CheckPermissionResponse::default();
    let used = logins.iter().find(|(_, login)| *login == decision.login);
    response.login = used.map_or(0, |(wire, _)| (*wire).into());
    (response.allowed, response.reason) = (decision.is_allowed, decision.reason);
    Ok(response)
}

fn quota_from_wire(quota: v1::Quota) -> Quota {
    let v1::Quota { connections, requests_per_s, bytes_per_s } = quota;
    Quota { connections, requests_per_s, bytes_per_s }
}

fn user_to_wire(user: &User) -> v1::UserDescription {
    let key = |key: &kontiki_state::catalog::access::AccessKey| v1::AccessKeyDescription {
        id: key.id.clone(),
        created_ms: key.created_ms,
    };
    let known = ORIGINS.iter().find(|(_, origin)| Some(*origin) == user.origin);
    let origin = known.map_or(v1::UserOrigin::Unspecified, |(wire, _)| *wire);
    v1::UserDescription {
        name: user.name.clone(),
        roles: user.roles.clone(),
        has_password: user.has_password(),
        access_keys: user.keys.iter().map(key).collect(),
        disabled: user.disabled,
        quota: user.quota.map(|quota| v1::Quota {
            connections: quota.connections,
            requests_per_s: quota.requests_per_s,
            bytes_per_s: quota.bytes_per_s,
        }),
        created_ms: user.created_ms,
        origin: origin.into(),
    }
}

/// Maps each origin in the API to that of a stored user.
const ORIGINS: [(v1::UserOrigin, Origin); 3] = [
    (v1::UserOrigin::Local, Origin::Local),
    (v1::UserOrigin::External, Origin::External),
    (v1::UserOrigin::Unknown, Origin::Unknown),
];

/// Maps each permission in the API to the permission in a stored rule.
const RIGHTS: [(v1::Right, Right); 7] = [
    (v1::Right::Read, Right::Read),
    (v1::Right::Write, Right::Write),
    (v1::Right::Create, Right::Create),
    (v1::Right::Alter, Right::Alter),
    (v1::Right::Delete, Right::Delete),
    (v1::Right::Describe, Right::Describe),
    (v1::Right::Browse, Right::Browse),
];

/// Maps each resource kind in the API to the kind in a stored rule.
const KINDS: [(v1::ResourceKind, Kind); 9] = [
    (v1::ResourceKind::Topic, Kind::Topic),
    (v1::ResourceKind::Queue, Kind::Queue),
    (v1::ResourceKind::Exchange, Kind::Exchange),
    (v1::ResourceKind::Subscription, Kind::Subscription),
    (v1::ResourceKind::Group, Kind::Group),
    (v1::ResourceKind::Cluster, Kind::Cluster),
    (v1::ResourceKind::Access, Kind::Access),
    (v1::ResourceKind::Transaction, Kind::Transaction),
    (v1::ResourceKind::Subject, Kind::Subject),
];

/// Refuses two different resource kinds, because either could be the intended one.
fn requested_rule(request: v1::AddRuleRequest) -> Result<Rule, Error> {
    let v1::AddRuleRequest { rule, resource_kind } = request;
    let mut rule = rule.unwrap_or_default();
    if rule.kind == 0 {
        rule.kind = resource_kind;
    } else if resource_kind != 0 && resource_kind != rule.kind {
        return Err(Error::invalid("resource_kind", resource_kind, "the same as rule.kind"));
    }
    rule_from_wire(rule)
}

fn rule_from_wire(rule: v1::Rule) -> Result<Rule, Error> {
    let (requested, kind) = (rule.rights().collect::<Vec<_>>(), rule.kind);
    let v1::Rule { who, deny, name, prefix, .. } = rule;
    let mut rights = Rights::default();
    for right in requested {
        let known = RIGHTS.iter().find(|(wire, _)| *wire == right);
        rights = match known {
            Some((_, right)) => rights.with(*right),
            None if right == v1::Right::All => Rights::ALL,
            None => {
                return Err(Error::invalid("rule.rights", "unspecified", "a known permission"));
            }
        };
    }
    let kind = match v1::ResourceKind::try_from(kind) {
        Ok(v1::ResourceKind::Unspecified) => None,
        Ok(wire) => KINDS.iter().find(|(known, _)| *known == wire).map(|(_, kind)| *kind),
        Err(_) => {
            return Err(Error::invalid("rule.kind", kind, "a known resource kind"));
        }
    };
    let who = match who {
        Some(v1::rule::Who::User(name)) => RuleSubject::User(name),
        Some(v1::rule::Who::Role(name)) => RuleSubject::Role(name),
        None => RuleSubject::AllUsers,
    };
    let names = if prefix { ResourceNames::Prefix(name) } else { ResourceNames::Exact(name) };
    Ok(Rule { subject: who, allow: !deny, rights, kind, names })
}

fn rule_to_wire(row: &RuleRow) -> v1::list_rules_response::Numbered {
    let Rule { subject: who, allow, rights, kind, names } = &row.rule;
    let rights = if *rights == Rights::ALL {
        vec![v1::Right::All.into()]
    } else {
        let granted = RIGHTS.iter().filter(|(_, right)| rights.has(*right));
        granted.map(|(wire, _)| (*wire).into()).collect()
    };
    let wire = KINDS.iter().find(|(_, known)| Some(*known) == *kind).map(|(wire, _)| *wire);
    let (name, prefix) = match names {
        ResourceNames::Exact(name) => (name.clone(), false),
        ResourceNames::Prefix(name) => (name.clone(), true),
    };
    let rule = v1::Rule {
        who: match who {
            RuleSubject::User(name) => Some(v1::rule::Who::User(name.clone())),
            RuleSubject::Role(name) => Some(v1::rule::Who::Role(name.clone())),
            RuleSubject::AllUsers => None,
        },
        deny: !allow,
        rights,
        kind: wire.unwrap_or(v1::ResourceKind::Unspecified).into(),
        name,
        prefix,
    };
    let (rule_id, created_ms) = (row.number, row.created_ms);
    let resource_kind = Some(rule.kind);
    v1::list_rules_response::Numbered { rule_id, rule: Some(rule), created_ms, resource_kind }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_round_trips() {
        let all = v1::Rule {
            who: Some(v1::rule::Who::Role("crew".to_owned())),
            deny: true,
            rights: vec![v1::Right::All.into()],
            kind: v1::ResourceKind::Queue.into(),
            name: "jobs.".to_owned(),
            prefix: true,
        };
        let some = v1::Rule {
            who: None,
            deny: false,
            rights: vec![v1::Right::Read.into(), v1::Right::Describe.into()],
            kind: v1::ResourceKind::Unspecified.into(),
            name: "jobs".to_owned(),
            prefix: false,
        };
        for rule in [all, some] {
            let parsed = rule_from_wire(rule.clone()).expect("a valid rule");
            let row = RuleRow { number: 7, rule: parsed, created_ms: 5, acl: None };
            assert_eq!(rule_to_wire(&row).rule, Some(rule));
        }
    }

    #[test]
    fn every_kind_round_trips_and_keeps_its_released_number() {
        assert_eq!(KINDS.map(|(_, kind)| kind), Kind::ALL);
        for (wire, kind) in KINDS {
            let rights = vec![v1::Right::Write.into()];
            let rule = v1::Rule { rights, kind: wire.into(), ..Default::default() };
            if !matches!(kind, Kind::Transaction | Kind::Subject) {
                let released = rule.kind().as_str_name().replace("THING", "RESOURCE");
                assert_eq!(released, wire.as_str_name());
            }
            let parsed = rule_from_wire(rule.clone()).expect("a valid rule");
            assert_eq!(parsed.kind, Some(kind));
            let row = RuleRow { number: 7, rule: parsed, created_ms: 5, acl: None };
            assert_eq!(rule_to_wire(&row).rule, Some(rule));
        }
    }

    #[test]
    fn unknown_permissions_and_resource_kinds_are_rejected() {
        let rule = |right, kind| v1::Rule { rights: vec![right], kind, ..Default::default() };
        assert!(rule_from_wire(rule(0, 0)).is_err());
        assert!(rule_from_wire(rule(1, 99)).is_err());
    }

    #[test]
    fn either_field_sets_the_resource_kind_and_they_must_agree() {
        let add = |kind: i32, resource_kind: i32| {
            let rule = Some(v1::Rule { kind, ..Default::default() });
            requested_rule(v1::AddRuleRequest { rule, resource_kind })
        };
        let subject = i32::from(v1::ResourceKind::Subject);
        for rule in [add(subject, 0), add(0, subject), add(subject, subject)] {
            let row = RuleRow { number: 7, rule: rule.unwrap(), created_ms: 5, acl: None };
            assert_eq!(rule_to_wire(&row).resource_kind(), v1::ResourceKind::Subject);
        }
        assert!(add(v1::ThingKind::Queue.into(), subject).is_err());
        assert!(add(0, 99).is_err());
    }
}
