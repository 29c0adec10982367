//! Files with owners, and what a plan says about the objects outside its file.

use kontiki_broker::Component;

use super::*;

const SHOP: &str = "topic = [{ name = 'cards' }]\nqueue = [{ name = 'jobs' }]";
const DENY: &str = "rule = [{ who = 'eve', deny = ['read'], kind = 'topic', name = 'cards' }]";
const FEED: &str = "queue = [{ name = 'log' }]
    feed = [{ name = 'f', pattern = 'cards', queue = 'log' }]";

fn titles(changes: &[Change]) -> Vec<String> {
    let sign = |it: &Change| if it.index.is_some() { '+' } else { '-' };
    changes.iter().map(|it| format!("{}{}", sign(it), it.definition.title())).collect()
}

fn rule(rights: &str) -> String {
    format!("rule = [{{ who = 'ann', allow = [{rights}], kind = 'queue', name = 'a*' }}]")
}

#[tokio::test(start_paused = true)]
async fn a_file_that_could_not_withdraw_access_is_refused() {
    let session = start().await;
    let binding = format!("{SHOP}\nbinding = [{{ exchange = 'amq.topic', queue = 'jobs' }}]");
    let permission = r#"[[parameter]]
        kind = 'permission'
        vhost = '/'
        name = 'eve'
        value = '{"configure": "", "write": "", "read": ".*"}'"#;
    let all = Scope::default();
    for (file, prune) in [(DENY, None), (&binding, None), (permission, None), (SHOP, Some(&all))] {
        let message = refusal(&session, &texts(file), prune).await;
        assert!(message.contains(r#"add the line owner = "NAME""#), "{message}");
    }
    converge(&session, &owned("shop", SHOP), None).await;
    assert!(converge(&session, &texts(SHOP), None).await.is_empty());
    // The owner is removed together with the last rule.
    converge(&session, &owned("shop", &format!("{SHOP}\n{}", rule("'read'"))), None).await;
    assert!(refusal(&session, &texts(SHOP), None).await.contains(r#"owner = "shop""#));
}

#[tokio::test(start_paused = true)]
async fn adopting_a_rule_names_its_earlier_forms() {
    let (session, narrow) = (start().await, rule("'read'"));
    create(&session, &rule("'read', 'write'")).await;
    create(&session, &narrow).await;
    let changes = converge(&session, &owned("shop", &narrow), None).await;
    assert!(changes[0].report.warnings[0].ends_with(r#"rule allow ann read,write queue "a*""#));
}

#[tokio::test(start_paused = true)]
async fn an_edited_rule_is_replaced() {
    let (wide, narrow) = (rule("'read', 'write'"), rule("'read'"));
    let session = start().await;
    create(&session, &wide).await;
    converge(&session, &owned("shop", &wide), None).await;
    let changes = converge(&session, &owned("shop", &narrow), None).await;
    let expected =
        [r#"+rule allow ann read queue "a*""#, r#"-rule allow ann read,write queue "a*""#];
    assert_eq!(titles(&changes), expected);
    assert_eq!(exported(&session).await, texts(&narrow));
}

#[tokio::test(start_paused = true)]
async fn pruning_deletes_only_the_objects_of_the_same_owner() {
    let (session, all) = (start().await, Scope::default());
    let others = "queue = [{ name = 'client' }]\ntopic = [{ name = '_events' }]";
    converge(&session, &texts(others), None).await;
    converge(&session, &owned("audit", DENY), Some(&all)).await;
    converge(&session, &owned("shop", SHOP), Some(&all)).await;
    assert!(converge(&session, &owned("shop", ""), None).await.is_empty());
    let foreign = apply(&session, &texts(SHOP)[0], true, true).await.unwrap_err();
    assert!(foreign.detail.contains(r#"belongs to the owner "shop""#), "{foreign}");
    let changes = converge(&session, &owned("shop", ""), Some(&all)).await;
    assert_eq!(titles(&changes), ["-queue jobs", "-topic cards"]);
    let changes = converge(&session, &owned("audit", ""), None).await;
    assert!(matches!(&changes[..], [it] if it.report.data_loss.is_empty()), "{changes:#?}");
    assert!(session.parameters(Component::Owner, None).is_empty());
}

#[tokio::test(start_paused = true)]
async fn deleting_a_deny_rule_that_the_file_has_not_created_needs_consent() {
    let session = start().await;
    create(&session, DENY).await;
    let error = apply(&session, &texts(DENY)[0], true, false).await.unwrap_err();
    assert_eq!(error.kind, Kind::Conflict);
    converge(&session, &owned("shop", DENY), None).await;
    assert_eq!(converge(&session, &owned("shop", ""), None).await[0].report.data_loss.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_object_of_another_owner_is_taken_over_only_explicitly() {
    let session = start().await;
    converge(&session, &texts(SHOP), None).await;
    let changes = converge(&session, &owned("shop", SHOP), None).await;
    assert_eq!(changes[0].report.differences, [r#"owner of the file: (none) -> "shop""#]);
    assert!(refusal(&session, &owned("new", SHOP), None).await.contains("previous_owner"));
    let mut file = texts(SHOP);
    file.push(Owner { name: "new".to_owned(), previous: Some("shop".to_owned()) }.to_json());
    assert_eq!(converge(&session, &file, None).await.len(), 2);
    assert!(converge(&session, &owned("shop", ""), Some(&Scope::default())).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_deletion_names_its_dependents_and_spares_those_of_another_owner() {
    let (session, all) = (start().await, Scope::default());
    let empty = owned("shop", "");
    converge(&session, &owned("shop", SHOP), None).await;
    converge(&session, &texts(FEED), None).await;
    let changes = plan(&session, &empty, Some(&all)).await.unwrap().unwrap();
    assert_eq!(changes[1].report.warnings, ["needed outside the file by feed f"]);
    converge(&session, &owned("audit", FEED), None).await;
    assert!(refusal(&session, &empty, Some(&all)).await.contains(r#"feed f of the owner "audit""#));

    let vhost = "parameter = [{ kind = 'vhost', vhost = 'a', value = '{}' }]";
    converge(&session, &owned("platform", vhost), None).await;
    converge(&session, &owned("team", "queue = [{ name = 'vhost:a:q' }]"), None).await;
    assert!(refusal(&session, &owned("platform", ""), Some(&all)).await.contains("vhost:a:q"));
}

#[tokio::test(start_paused = true)]
async fn a_name_is_released_once_neither_the_file_nor_the_cluster_has_it() {
    let session = start().await;
    let key = "k".repeat(240);
    let bindings = ["a", "b"]
        .map(|end| format!("{{ exchange = 'amq.topic', queue = 'q', key = '{key}{end}' }}"));
    let file = format!("queue = [{{ name = 'q' }}]\nbinding = [{}]", bindings.join(", "));
    converge(&session, &owned("shop", &file), None).await;
    assert_eq!(session.parameters(Component::Owner, None).len(), 3);
    session.delete_queue("q").await.unwrap();
    assert_eq!(converge(&session, &owned("shop", ""), None).await.len(), 3);
    assert!(session.parameters(Component::Owner, None).is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_feed_without_a_topic_gets_a_warning() {
    let session = start().await;
    let changes = plan(&session, &texts(FEED), None).await.unwrap().unwrap();
    assert_eq!(changes[1].report.warnings, [r#"no topic matches "cards""#]);
    converge(&session, &texts(SHOP), None).await;
    assert!(converge(&session, &texts(FEED), None).await[1].report.warnings.is_empty());
}

#[tokio::test(start_paused = true)]
async fn an_invalid_owner_or_too_large_a_request_is_refused() {
    let session = start().await;
    assert!(refusal(&session, &owned("a b", SHOP), None).await.contains("1 to 64 characters"));
    let twice = [owned("a", ""), owned("b", "")].concat();
    assert!(refusal(&session, &twice, None).await.contains("once"));
    for request in
        [vec![String::new(); DEFINITIONS_MAX + 2], vec![" ".repeat(bytes_max(usize::MAX) + 1)]]
    {
        assert!(plan(&session, &request, None).await.unwrap_err().detail.contains("split it"));
    }
}
