use serde_json::{Value, json};

use super::*;

const ACCOUNT: &str = "000000000000";
const OWN: Account<'_> = Account { id: ACCOUNT, region: "us-east-1" };
const TOPIC: &str = "arn:aws:sns:us-east-1:000000000000:news";

/// Returns a statement that allows anyone to send, with `fields` overridden.
fn statement(fields: &Value) -> Value {
    let mut all = json!({"Effect": "Allow", "Principal": "*", "Action": "sqs:SendMessage"});
    all.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    all
}

fn parse(statements: &Value) -> Result<Policy, String> {
    Policy::parse(Service::Sqs, &json!({"Statement": statements}).to_string(), "jobs", OWN)
}

fn decide(statements: &Value, topic: Option<&str>) -> Option<Effect> {
    let roles = &["workers", "111122223333"].map(str::to_owned);
    let request = AccessRequest { roles, topic, ..request(Action::Sqs(Sqs::SendMessageBatch)) };
    parse(statements).unwrap().evaluate(&request)
}

/// Returns a request of the user `ann`, without TLS.
fn request(action: Action) -> AccessRequest<'static> {
    AccessRequest {
        user: "ann",
        roles: &[],
        action,
        topic: None,
        endpoint: None,
        account: ACCOUNT,
        is_secure: Some(false),
    }
}

#[test]
fn a_statement_applies_to_its_principals_actions_and_queues() {
    let iam =
        |identity| json!({"Principal": {"AWS": format!("arn:aws:iam::000000000000:{identity}")}});
    for (fields, applies) in [
        (iam("user/ann"), true),
        (iam("user/bob"), false),
        (iam("role/workers"), true),
        (iam("role/ann"), false),
        (iam("root"), false),
        (json!({"Principal": {"AWS": ["999999999999", "111122223333"]}}), true),
        (json!({"Principal": {"AWS": "999999999999"}}), false),
        (json!({"Principal": {"Service": "sns.amazonaws.com"}}), false),
        (json!({"Principal": {"Service": "s3.amazonaws.com"}}), false),
        (json!({"Action": "SQS:*message"}), true),
        (json!({"Action": "sqs:Receive*"}), false),
        (json!({"Resource": "jobs"}), false),
        (json!({"Resource": "arn:aws:sqs:eu-west-1:*:j?b*"}), true),
        (json!({"Resource": "arn:aws:sqs:us-east-1:000000000000:job"}), false),
    ] {
        assert_eq!(decide(&statement(&fields), None).is_some(), applies, "{fields}");
    }
}

#[test]
fn deny_overrides_allow() {
    let deny = statement(&json!({"Effect": "Deny", "Principal": {"AWS": "000000000000"}}));
    let allow = statement(&json!({}));
    assert_eq!(decide(&json!([allow, deny, allow]), None), Some(Effect::Deny));
}

#[test]
fn a_source_condition_matches_only_its_topic() {
    let only = statement(&json!({"Condition": {"ArnEquals": {"aws:SourceArn": TOPIC}}}));
    let decided = [Some(TOPIC), Some(&TOPIC[1..]), None].map(|topic| decide(&only, topic));
    assert_eq!(decided, [Some(Effect::Allow), None, None]);
}

#[test]
fn unsupported_elements_are_rejected_by_name() {
    for (fields, named) in [
        (json!({"NotAction": "sqs:*"}), "NotAction"),
        (json!({"Condition": {"IpAdress": {"aws:SourceIp": "10.0.0.0/8"}}}), "IpAdress"),
        (json!({"Condition": {"StringEquals": {"username": "ann"}}}), "username"),
        (json!({"Principal": {"Federated": "accounts.example"}}), "accounts.example"),
        (json!({"Condition": {"Bool": {"aws:SecureTransport": "no"}}}), "true or false"),
        (json!({"Action": "sns:Receive"}), "sns:Receive"),
        (json!({"Action": "sqs:SendMesage"}), "sqs:SendMesage"),
        (json!({"Resource": "arn:aws:sqs:*:*:${aws:username}"}), "Variables"),
        (json!({"Effect": "Deny", "Resource": "jobs"}), "not an ARN"),
        (json!({"Effect": "allow"}), "Effect"),
    ] {
        let reason = parse(&statement(&fields)).unwrap_err();
        assert!(reason.contains(named), "{reason}");
    }
}

#[test]
fn conditions_follow_the_rules_of_iam_for_absent_keys() {
    let elsewhere = TOPIC.replace("us-east-1", "eu-west-1");
    for (operator, key, value, direct, from_topic) in [
        ("ArnEquals", "aws:SourceArn", json!(elsewhere), false, true),
        ("ArnNotEquals", "aws:SourceArn", json!(TOPIC), true, false),
        ("ArnLikeIfExists", "aws:SourceArn", json!("arn:aws:sns:*:other"), true, false),
        ("ForAllValues:StringEquals", "aws:SourceAccount", json!("1"), true, false),
        ("ForAnyValue:StringNotEquals", "aws:SourceAccount", json!("1"), false, true),
        ("StringEquals", "aws:username", json!("ann"), true, false),
        ("ArnEquals", "aws:PrincipalArn", json!("arn:aws:iam::000000000000:user/ann"), true, false),
        ("ArnLike", "aws:PrincipalArn", json!("arn:aws:iam::*:user/bob"), false, false),
        ("ArnNotLike", "aws:PrincipalArn", json!("arn:aws:iam::*:role/workers"), false, true),
        ("ArnLike", "aws:PrincipalArn", json!("arn:aws:iam::111122223333:role/a"), true, false),
        ("ArnLike", "aws:PrincipalArn", json!("arn:aws:iam::999999999999:*"), false, false),
        ("Null", "aws:SourceArn", json!("true"), true, false),
        ("NumericLessThan", "aws:MultiFactorAuthAge", json!(3_600), true, true),
        ("Bool", "aws:SecureTransport", json!(false), true, true),
        ("Bool", "aws:SecureTransport", json!(["true"]), false, false),
        ("Bool", "aws:PrincipalIsAWSService", json!("false"), true, false),
    ] {
        let deny = statement(&json!({"Effect": "Deny", "Condition": {operator: {key: value}}}));
        let applies = [None, Some(TOPIC)].map(|topic| decide(&deny, topic).is_some());
        assert_eq!(applies, [direct, from_topic], "{deny}");
    }
}

#[test]
fn a_condition_that_cannot_be_evaluated_allows_nobody_and_denies_everybody() {
    for (operator, key, value) in [
        ("StringEquals", "aws:PrincipalOrgID", "o-1"),
        ("StringNotEqualsIfExists", "aws:sourceVpce", "vpce-1"),
        ("ForAllValues:StringLike", "aws:PrincipalOrgPaths", "*"),
        ("Null", "aws:PrincipalOrgID", "true"),
        ("NotIpAddress", "aws:SourceIp", "10.0.0.0/8"),
        ("NumericLessThan", "aws:SourceAccount", "1"),
    ] {
        let with = |effect| json!({"Effect": effect, "Condition": {operator: {key: value}}});
        let (allow, deny) = (statement(&with("Allow")), statement(&with("Deny")));
        for topic in [None, Some(TOPIC)] {
            assert_eq!([&allow, &deny].map(|it| decide(it, topic)), [None, Some(Effect::Deny)]);
        }
    }
}

#[test]
fn only_a_statement_that_matches_the_topic_decides_a_delivery() {
    let deliver = |fields: Value, topic: &str| {
        parse(&statement(&fields)).unwrap().evaluate_delivery(topic, ACCOUNT)
    };
    let only = json!({"Condition": {"ArnEquals": {"aws:SourceArn": TOPIC}}});
    assert_eq!(deliver(only.clone(), TOPIC), Some(Effect::Allow));
    assert!(parse(&statement(&only)).unwrap().names_sources());
    assert_eq!(deliver(only, &format!("{TOPIC}2")), None);
    assert_eq!(deliver(json!({"Effect": "Deny", "Principal": {"AWS": ACCOUNT}}), TOPIC), None);
    let tls = json!({"Effect": "Deny", "Condition": {"Bool": {"aws:SecureTransport": "false"}}});
    assert_eq!(deliver(tls, TOPIC), None);
    assert_eq!(deliver(json!({"Principal": {"AWS": "111122223333"}}), TOPIC), None);
}

#[test]
fn the_default_policy_of_a_topic_grants_nothing() {
    let publish = |condition: Value| {
        let actions = ["SNS:Publish", "SNS:Receive"];
        let fields = json!({"Action": actions, "Resource": TOPIC, "Condition": condition});
        let text = json!({"Statement": statement(&fields)}).to_string();
        let policy = Policy::parse(Service::Sns, &text, "news", OWN).unwrap();
        policy.evaluate(&request(Action::Sns(Sns::PublishBatch)))
    };
    assert_eq!(publish(json!({"StringEquals": {"AWS:SourceOwner": ACCOUNT}})), None);
    assert_eq!(publish(json!({})), Some(Effect::Allow));
}

#[test]
fn a_role_that_a_token_may_have_is_denied_but_not_allowed() {
    let principal = json!({"AWS": "arn:aws:iam::000000000000:role/workers"});
    for role in ["(deny only) workers", "(unknown roles)"] {
        let roles = &[role.to_owned()];
        let request = AccessRequest { roles, ..request(Action::Sqs(Sqs::SendMessage)) };
        let decided = ["Allow", "Deny"].map(|effect| {
            let policy = parse(&statement(&json!({"Effect": effect, "Principal": principal})));
            policy.unwrap().evaluate(&request)
        });
        assert_eq!(decided, [None, Some(Effect::Deny)], "{role}");
    }
}
