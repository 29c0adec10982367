//! The access that a plan withdraws or opens, and the objects that it leaves behind.

use std::collections::BTreeSet;

use kontiki_broker::access::{Kind as Resource, LoginKind, Right, UserChange};

use super::sequences::draw;
use super::*;

const SEEDS: u64 = 8;
const DEPLOYMENTS: usize = 12;

/// The alternatives for each part of a file. Any combination is valid.
const PARTS: &[&[&str]] = &[
    &["", "[[topic]]; name = 'cards'"],
    &["", "[[queue]]; name = 'tmp.jobs'", "[[queue]]; name = 'tmp.work'"],
    &[
        "",
        "[[rule]]; who = 'ann'; deny = ['read']; kind = 'topic'; name = 'cards'",
        "[[rule]]; who = 'role:crew'; deny = ['all']; kind = 'any'; name = 'c*'",
        "[[rule]]; who = 'everybody'; deny = ['Read']; kind = 'topic'; name = 'cards'; acl = true",
    ],
    &[
        "",
        "[[rule]]; who = 'ann'; allow = ['read', 'write']; kind = 'any'; name = '*'",
        "[[rule]]; who = 'ann'; allow = ['read']; kind = 'queue'; name = '*'",
        "[[rule]]; who = 'role:crew'; allow = ['write']; kind = 'queue'; name = 'tmp.*'",
    ],
    &[
        "",
        r#"[[parameter]]; kind = 'permission'; vhost = '/'; name = 'eve'
           value = '{"configure": "", "write": ".*", "read": ".*"}'"#,
        r#"[[parameter]]; kind = 'permission'; vhost = '/'; name = 'eve'
           value = '{"configure": "", "write": "", "read": "^log"}'"#,
        r#"[[parameter]]; kind = 'permission'; vhost = '/'; name = 'ann'
           value = '{"configure": "", "write": "", "read": ".*"}'"#,
    ],
    &[
        "",
        "[[queue]]; name = 'log'; [[binding]]; exchange = 'amq.topic'; queue = 'log'",
        "[[queue]]; name = 'log'; [[feed]]; name = 'f'; pattern = 'cards'; queue = 'log'",
        "[[queue]]; name = 'log'; [[feed]]; name = 'g'; pattern = 'cards'; queue = 'log'",
    ],
];
const SCOPES: [(&[&str], &str); 4] =
    [(&[], ""), (&["queue"], "tmp."), (&["feed", "topic"], ""), (&[], "c")];
const USERS: [&str; 3] = ["ann", "bob", "eve"];
const DATA: [(Resource, &str); 4] = [
    (Resource::Topic, "cards"),
    (Resource::Queue, "log"),
    (Resource::Queue, "tmp.jobs"),
    (Resource::Queue, "tmp.work"),
];

/// Returns a node where bob has the roles `crew` and `reader`, with another owner's queue.
async fn node() -> TestNode {
    let mut config = testing::start(&Disk::new(), 1_000_000);
    (config.access.enabled, config.access.password_iterations) = (true, 4_096);
    let node = TestNode::start(config).await;
    let other = "role = [{ name = 'crew' }]\nqueue = [{ name = 'tmp.other' }]";
    converge(&node.session(), &owned("other", other), None).await;
    node.create_user("bob", "long-enough", &["crew", "reader"]).await;
    node
}

fn file(text: &str) -> Vec<String> {
    owned("shop", &text.replace("; ", "\n"))
}

/// Applies a file, and returns its plan.
async fn deploy(session: &Session, texts: &[String], prune: Option<&Scope>) -> Plan {
    let plan = crate::plan(session, texts, prune).await.unwrap().unwrap();
    converge(session, texts, prune).await;
    plan
}

fn lines(notes: &[Note]) -> Vec<String> {
    notes.iter().map(|it| format!("{}: {}", it.object, it.detail)).collect()
}

fn titles<'a>(all: impl IntoIterator<Item = &'a Definition>) -> BTreeSet<String> {
    all.into_iter().map(Definition::title).collect()
}

/// Returns the rights that the node grants, as the object, the user and the right.
fn rights(node: &TestNode) -> BTreeSet<(String, &'static str, &'static str)> {
    let mut all = BTreeSet::new();
    let login = |user| if user == "bob" { LoginKind::Password } else { LoginKind::Certificate };
    for (user, (kind, name)) in USERS.into_iter().flat_map(|user| DATA.map(|it| (user, it))) {
        let client = node.broker.authenticator().client_of(user, login(user));
        for right in [Right::Read, Right::Write, Right::Delete] {
            if client.as_ref().is_ok_and(|it| it.allowed(right, kind, name)) {
                all.insert((format!("{kind} {name}"), user, right.name()));
            }
        }
    }
    all
}

#[tokio::test(start_paused = true)]
async fn every_plan_of_a_sequence_withdraws_deletes_and_names_what_it_should() {
    let (everything, mut counts) = (Scope::default(), [0; 3]);
    for seed in 0..SEEDS {
        let (node, mut state) = (node().await, seed);
        let session = node.session();
        let others = titles(&export(&session, &everything).await.unwrap());
        let mut history = String::new();
        for _ in 0..DEPLOYMENTS {
            let text = Vec::from_iter(PARTS.iter().map(|it| it[draw(&mut state, it.len())]));
            let prune =
                SCOPES.get(draw(&mut state, 2 * SCOPES.len())).map(|(kinds, prefix)| Scope {
                    kinds: kinds.iter().map(ToString::to_string).collect(),
                    prefix: (*prefix).to_owned(),
                });
            history += &format!("\n\nseed {seed}, {prune:?}:\n{}", text.join("\n"));
            let texts = file(&text.join("\n"));
            let defined = Vec::from_iter(texts.iter().flat_map(|it| Definition::from_json(it)));
            let (defined, granted) = (titles(&defined), rights(&node));
            let before = export(&session, &everything).await.unwrap();
            let plan = deploy(&session, &texts, prune.as_ref()).await;
            let after = titles(&export(&session, &everything).await.unwrap());

            let mut left = BTreeSet::new();
            for one in before.iter().filter(|it| !defined.contains(&it.title())) {
                let (title, is_own) = (one.title(), !others.contains(&one.title()));
                let is_pruned = is_own && prune.as_ref().is_some_and(|it| it.contains(one));
                let is_grant = ["rule", "binding", "parameter"].contains(&one.kind());
                assert_eq!(after.contains(&title), !is_pruned && !is_grant, "{title}{history}");
                let change = plan.changes.iter().find(|it| it.definition.title() == title);
                let reason = change.and_then(|it| it.report.differences.first());
                let has_reason = reason.is_some_and(|it| it.contains("regardless of --prune"));
                assert_eq!(has_reason, is_grant && !is_pruned, "{title}{history}");
                counts[0] += usize::from(has_reason);
                left.extend((is_own && after.contains(&title)).then_some(title));
            }
            counts[1] += left.len();
            let again = crate::plan(&session, &texts, None).await.unwrap().unwrap();
            for notes in [&plan.left_behind, &again.left_behind] {
                let named: BTreeSet<_> = notes.iter().map(|it| it.object.clone()).collect();
                assert_eq!(named, left, "{history}");
            }

            let (remaining, now) = (&titles(&before) & &after, rights(&node));
            for key @ (object, user, right) in now.union(&granted) {
                let is_named = plan.opened.iter().filter(|it| it.object == *object).any(|it| {
                    let parts =
                        it.detail.strip_prefix("allows ").and_then(|it| it.split_once(" for "));
                    parts.is_some_and(|(rights, who)| rights.contains(right) && who.contains(user))
                });
                let is_opened = remaining.contains(object) && !granted.contains(key);
                assert_eq!(is_named, is_opened, "{key:?}: {:#?}{history}", plan.opened);
                counts[2] += usize::from(is_opened);
            }
        }
    }
    assert!(counts.iter().all(|count| *count > 20), "too few cases: {counts:?}");
}

#[tokio::test(start_paused = true)]
async fn a_plan_names_every_way_in_which_it_opens_data() {
    let base = "[[topic]]; name = 'cards'; [[queue]]; name = 'dead'; [[queue]]; name = 'log'\n";
    let deny = "[[rule]]; who = 'role:crew'; deny = ['read']; kind = 'topic'; name = 'cards'\n";
    let feed = "[[feed]]; name = 'f'; pattern = 'cards'; queue = 'log'\n";
    let reads = "[[rule]]; who = 'ann'; allow = ['read']; kind = 'queue'; name = 'log'\n";
    let wide = "[[feed]]; name = 'f'; pattern = '*'; queue = 'log'; ";
    let sqs = |effect| {
        let statement = json!({ "Effect": effect, "Principal": { "AWS": ["x"] }, "Action": "*" });
        format!("settings.'label.sqs.Policy' = '{}'", json!({ "Statement": [statement] }))
    };
    let lifted = "no longer denies read for role:crew; another role or rule may allow it";
    for (old, new, expected) in [
        (deny.to_owned(), String::new(), format!("topic cards: {lifted}")),
        (deny.to_owned(), String::new(), "topic cards: allows read for user:bob".into()),
        ([deny, feed].concat(), deny.to_owned(), "queue log: allows read for user:bob".into()),
        (
            ["settings.dead_letter = 'dead'\n", deny, feed].concat(),
            [deny, feed].concat(),
            "queue dead: allows read for user:bob".into(),
        ),
        (
            reads.to_owned(),
            [reads, feed].concat(),
            "topic cards: its data reaches queue log, readable by user:ann".into(),
        ),
        (
            [reads, wide, "owner.user = 'ann'"].concat(),
            [reads, wide, "no_owner = true"].concat(),
            "topic cards: its data reaches queue log, readable by user:ann".into(),
        ),
        (
            sqs("Deny"),
            String::new(),
            r#"queue log: its policy no longer denies requests of "x""#.into(),
        ),
        (String::new(), sqs("Allow"), r#"queue log: its policy allows requests of "x""#.into()),
    ] {
        let (session, all) = (node().await.session(), Scope::default());
        deploy(&session, &file(&format!("{base}{old}")), None).await;
        let opened =
            lines(&deploy(&session, &file(&format!("{base}{new}")), Some(&all)).await.opened);
        assert!(opened.contains(&expected), "{old} -> {new}: {opened:#?}");
    }
}

#[tokio::test(start_paused = true)]
async fn removing_a_policy_opens_the_queue_of_its_dead_letters() {
    let node = node().await;
    let base = "[[topic]]; name = 'cards'; [[queue]]; name = 'dead'
        [[queue]]; name = 'log'; arguments = {}
        [[binding]]; exchange = 'amq.fanout'; queue = 'dead'
        [[feed]]; name = 'f'; pattern = 'cards'; queue = 'log'
        [[rule]]; who = 'bob'; deny = ['read']; kind = 'topic'; name = 'cards'";
    deploy(&node.session(), &file(base), None).await;
    policies::set_policy(&node, json!({ "dead-letter-exchange": "amq.fanout" })).await;
    let scope = Scope { kinds: vec!["parameter".to_owned()], prefix: String::new() };
    let policy = export(&node.session(), &scope).await.unwrap()[0].to_json();
    converge(&node.session(), &with_owner("policies", vec![policy]), None).await;
    let empty = owned("policies", "");
    let plan = crate::plan(&node.session(), &empty, Some(&scope)).await.unwrap().unwrap();
    assert!(lines(&plan.opened).contains(&"queue dead: allows read for user:bob".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn a_deny_rule_is_deleted_after_its_data_which_is_then_not_opened() {
    let session = node().await.session();
    let text = "[[topic]]; name = 'cards'
        [[rule]]; who = 'bob'; deny = ['read']; kind = 'topic'; name = 'cards'";
    deploy(&session, &file(text), None).await;
    let plan = deploy(&session, &file(""), Some(&Scope::default())).await;
    assert_eq!(
        Vec::from_iter(plan.changes.iter().map(|it| it.definition.kind())),
        ["topic", "rule"]
    );
    assert!(plan.opened.is_empty(), "{plan:#?}");
}

#[tokio::test(start_paused = true)]
async fn a_kind_bounds_the_deletion_of_a_virtual_host() {
    let host = "[[parameter]]; kind = 'vhost'; vhost = 'a'; value = '{}'\n";
    let queue = "queue = [{ name = 'vhost:a:q' }]\n";
    let scope = |kinds: &[&str]| Scope {
        kinds: kinds.iter().map(ToString::to_string).collect(),
        prefix: String::new(),
    };
    for owned_queue in [queue, ""] {
        let session = start().await;
        deploy(&session, &file(&[owned_queue, host].concat()), None).await;
        converge(&session, &texts(queue), None).await;
        let message = refusal(&session, &file(""), Some(&scope(&["parameter"]))).await;
        assert!(message.contains("outside --kind"), "{message}");
        deploy(&session, &file(""), Some(&scope(&["parameter", "queue"]))).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_feed_that_has_stopped_for_its_owner_opens_its_topics_when_it_loses_the_owner() {
    let node = node().await;
    let session = node.session();
    let base = "[[topic]]; name = 'cards'; [[queue]]; name = 'log'
        [[rule]]; who = 'ann'; allow = ['read']; kind = 'queue'; name = 'log'
        [[rule]]; who = 'bob'; allow = ['read']; kind = 'topic'; name = 'cards'
        [[feed]]; name = 'f'; pattern = '*'; queue = 'log'; ";
    deploy(&session, &file(&[base, "owner.user = 'bob'"].concat()), None).await;
    let ownerless = file(&[base, "no_owner = true"].concat());
    let expected = "topic cards: its data reaches queue log, readable by user:ann".to_owned();
    let opens = async || {
        let plan = crate::plan(&session, &ownerless, None).await.unwrap().unwrap();
        lines(&plan.opened).contains(&expected)
    };
    assert!(!opens().await);
    let disabled =
        UserChange { name: "bob".to_owned(), disabled: Some(true), ..UserChange::default() };
    session.alter_user(disabled).await.unwrap();
    assert!(opens().await);
}

#[tokio::test(start_paused = true)]
async fn a_plan_names_a_feed_without_its_queue_and_the_rules_of_a_previous_owner() {
    let session = start().await;
    let text = "[[queue]]; name = 'log'; [[feed]]; name = 'f'; pattern = 'cards'; queue = 'log'";
    deploy(&session, &file(text), None).await;
    let scope = Scope { kinds: vec!["queue".to_owned()], prefix: String::new() };
    for prune in [Some(&scope), None] {
        let left = deploy(&session, &file(""), prune).await.left_behind;
        assert!(matches!(&left[..], [it] if it.object == "feed f"), "{left:?}");
    }
    let rule = "[[rule]]; who = 'ann'; allow = ['read']; kind = 'any'; name = '*'";
    deploy(&session, &file(rule), Some(&Scope::default())).await;
    let renamed = Owner { name: "new".to_owned(), previous: Some("shop".to_owned()) };
    let left = lines(&deploy(&session, &[renamed.to_json()], None).await.left_behind);
    assert!(matches!(&left[..], [it] if it.contains("previous owner \"shop\"")), "{left:?}");
}

#[tokio::test(start_paused = true)]
async fn a_plan_names_a_similar_permission_without_an_owner_and_a_misspelled_everybody() {
    let session = start().await;
    let [_, eve, _, ann] = PARTS[4] else { panic!("four permissions") };
    create(&session, &eve.replace("; ", "\n")).await;
    let changes = converge(&session, &file(ann), None).await;
    assert!(changes[0].report.warnings[0].contains(r#"stays: parameter permission "eve""#));
    let rule = "rule = [{ who = 'Everybody', deny = ['read'], kind = 'topic', name = 'cards' }]";
    assert!(
        converge(&session, &file(rule), None).await[0].report.warnings[0].contains("everybody")
    );
}
