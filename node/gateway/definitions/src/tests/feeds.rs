//! The owners of feeds.

use kontiki_broker::access::NewUser;
use kontiki_broker::feeds::{CreateFeed, EventFilter};
use kontiki_broker::subscriptions::{NewSubscription, PatternSyntax, Start};
use kontiki_state::catalog::FeedOwner;

use super::*;

fn file(keys: &str) -> Vec<String> {
    owned(
        "shop",
        &format!(
            "queue = [{{ name = 'q' }}]
        feed = [{{ name = 'f', queue = 'q', {keys} }}]
        rule = [{{ who = 'everybody', deny = ['read'], kind = 'topic', name = 'wages' }}]"
        ),
    )
}

async fn start_with_ann() -> Session {
    let session = start().await;
    let (name, password) = ("ann".to_owned(), String::new());
    let ann = NewUser { name, password, roles: Vec::new(), quota: None };
    session.create_user(ann).await.unwrap();
    session
}

/// Returns the feed's owner, and whether that is the cluster's current user of this name.
async fn owner(session: &Session) -> (String, bool) {
    let catalog = copy(session).await.unwrap();
    let feed = catalog.subscription_named("f").unwrap().feed.as_ref().unwrap();
    let FeedOwner { user, created_ms, .. } = feed.owner.clone().unwrap();
    let is_current = created_ms == catalog.access().user(&user).map(|it| it.created_ms);
    (user, is_current)
}

#[tokio::test(start_paused = true)]
async fn a_replaced_or_copied_feed_keeps_its_owner() {
    let (first, second) = (start_with_ann().await, start_with_ann().await);
    converge(&first, &file("pattern = '*', owner.user = 'ann'"), None).await;
    assert!(converge(&first, &file("pattern = '*'"), None).await.is_empty());
    assert_eq!(converge(&first, &file("pattern = 'a.*'"), None).await.len(), 1);
    let changes = converge(&second, &with_owner("shop", exported(&first).await), None).await;
    let kinds: Vec<_> = changes.iter().map(|it| it.definition.kind()).collect();
    assert_eq!(kinds, ["queue", "rule", "feed"]);
    for session in [&first, &second] {
        assert_eq!(owner(session).await, ("ann".to_owned(), true));
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_of_the_owner_does_not_replace_the_feed() {
    for pattern in ["pattern = 't'", "pattern = '*'"] {
        let session = start_with_ann().await;
        let id = async || copy(&session).await.unwrap().subscription_named("f").unwrap().id;
        converge(&session, &file(pattern), None).await;
        let before = id().await;
        let changes =
            converge(&session, &file(&format!("{pattern}, owner.user = 'ann'")), None).await;
        assert!(matches!(&changes[..], [it] if it.report.data_loss.is_empty()), "{changes:#?}");
        assert_eq!((id().await, owner(&session).await), (before, ("ann".to_owned(), true)));
        assert!(exported(&session).await.concat().contains(r#""owner":{"user":"ann"}"#));
    }
}

#[tokio::test(start_paused = true)]
async fn an_owner_who_is_created_later_gets_the_feed_at_the_next_apply() {
    let (session, file) = (start().await, file("pattern = 't', owner.user = 'ann'"));
    converge(&session, &file, None).await;
    let (name, password) = ("ann".to_owned(), "long-enough".to_owned());
    session.create_user(NewUser { name, password, roles: Vec::new(), quota: None }).await.unwrap();
    assert_eq!(converge(&session, &file, None).await.len(), 1);
    assert_eq!(owner(&session).await, ("ann".to_owned(), true));
}

#[tokio::test(start_paused = true)]
async fn the_feed_of_a_deleted_user_gets_no_new_owner() {
    let (first, second) = (start_with_ann().await, start_with_ann().await);
    converge(&first, &file("pattern = '*', owner.user = 'ann'"), None).await;
    Box::pin(first.delete_user("ann".to_owned())).await.unwrap();
    converge(&first, &file("pattern = 'a.*', owner.user = 'ann'"), None).await;
    converge(&second, &with_owner("shop", exported(&first).await), None).await;
    for session in [&first, &second] {
        assert_eq!(owner(session).await, ("ann".to_owned(), false));
    }
}

/// Starts a node, and returns a session of the stored user "ann" with this role.
async fn start_as_ann(role: &str) -> Session {
    let audit = AuditFile::default();
    let config = BrokerConfig { access: audit.options(), ..testing::start(&Disk::new(), 0) };
    let node = TestNode::start(config).await;
    let rules = "rule = [{ who = 'ann', allow = ['all'], kind = 'subscription', name = '*' }]";
    create(&node.session(), rules).await;
    Box::pin(log_in(&node, "ann", &[role])).await
}

#[tokio::test(start_paused = true)]
async fn a_new_feed_belongs_to_the_stored_user_who_applies_it() {
    let ann = Box::pin(start_as_ann("administrator")).await;
    let file = "queue = [{ name = 'q' }]\nfeed = [{ name = 'f', queue = 'q', pattern = '*' }]";
    converge(&ann, &texts(file), None).await;
    assert_eq!(owner(&ann).await, ("ann".to_owned(), true));

    // An exported feed without an owner does not get one.
    let open = start().await;
    converge(&open, &texts(&file.replace("'f'", "'g'")), None).await;
    let original = exported(&open).await;
    converge(&ann, &original, None).await;
    let copied = exported(&ann).await;
    assert!(original.iter().all(|it| copied.contains(it)), "{copied:#?}");
}

#[tokio::test(start_paused = true)]
async fn only_an_administrator_chooses_the_owner() {
    let ann = Box::pin(start_as_ann("writer")).await;
    let subscription = NewSubscription {
        name: "f".to_owned(),
        pattern: "*".to_owned(),
        syntax: PatternSyntax::Amqp,
        filter: None,
        start: Start::Latest,
        if_not_exists: false,
    };
    let (queue, events) = ("q".to_owned(), EventFilter::default());
    let feed = CreateFeed { subscription, queue, start_offset: None, events };
    let error = Box::pin(ann.create_feed_for(feed, None)).await.unwrap_err();
    assert_eq!(error.kind, Kind::Denied);
    assert!(error.detail.contains("choose the owner"), "{}", error.detail);
}
