use serde_json::{Value, json};

use super::*;

const TOPIC: &str = "arn:aws:sns:us-east-1:000000000000:news";

/// Returns a statement that allows anyone to send, with `fields` overridden.
fn statement(fields: &Value) -> Value {
    let mut all = json!({"Effect": "Allow", "Principal": "*", "Action": "sqs:SendMessage"});
    all.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    all
}

fn parse(statements: &Value) -> Result<Policy, String> {
    Policy::parse(&json!({"Statement": statements}).to_string(), "jobs", &Options::default())
}

fn decide(statements: &Value, topic: Option<&str>) -> Option<Effect> {
    let (roles, action) = (&["workers", "111122223333"].map(str::to_owned), Sqs::SendMessageBatch);
    let request = AccessRequest { user: "ann", roles, action, topic, account: "000000000000" };
    parse(statements).unwrap().evaluate(&request)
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
        (json!({"Action": "SQS:*message"}), true),
        (json!({"Action": "sqs:Receive*"}), false),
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
        (json!({"Condition": {"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}}}), "IpAddress"),
        (json!({"Condition": {"StringEquals": {"aws:username": "ann"}}}), "aws:username"),
        (json!({"Principal": {"Service": "s3.amazonaws.com"}}), "s3.amazonaws.com"),
        (json!({"Action": "sqs:SendMesage"}), "sqs:SendMesage"),
        (json!({"Resource": "arn:aws:sqs:*:*:${aws:username}"}), "Variables"),
        (json!({"Effect": "allow"}), "Effect"),
    ] {
        let reason = parse(&statement(&fields)).unwrap_err();
        assert!(reason.contains(named), "{reason}");
    }
    let twice = Policy::parse(r#"{"Statement":[],"Statement":[]}"#, "jobs", &Options::default());
    assert!(twice.unwrap_err().contains("duplicate key"));
}
