//! The owners of feeds.

use kontiki_broker::access::NewUser;
use kontiki_state::catalog::FeedOwner;

use super::*;

fn file(keys: &str) -> Vec<String> {
    texts(&format!(
        "queue = [{{ name = 'q' }}]
        feed = [{{ name = 'f', queue = 'q', {keys} }}]
        rule = [{{ who = 'everybody', deny = ['read'], kind = 'topic', name = 'wages' }}]"
    ))
}

async fn start_with_ann() -> Session {
    let session = start().await;
    let (name, password) = ("ann".to_owned(), String::new());
    let ann = NewUser { name, password, roles: Vec::new(), quota: None };
    Box::pin(session.create_user(ann)).await.unwrap();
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
    let changes = converge(&second, &exported(&first).await, None).await;
    let kinds: Vec<_> = changes.iter().map(|it| it.definition.kind()).collect();
    assert_eq!(kinds, ["queue", "rule", "feed"]);
    for session in [&first, &second] {
        assert_eq!(owner(session).await, ("ann".to_owned(), true));
    }
}

#[tokio::test(start_paused = true)]
async fn the_feed_of_a_deleted_user_gets_no_new_owner() {
    let (first, second) = (start_with_ann().await, start_with_ann().await);
    converge(&first, &file("pattern = '*', owner.user = 'ann'"), None).await;
    Box::pin(first.delete_user("ann".to_owned())).await.unwrap();
    converge(&first, &file("pattern = 'a.*', owner.user = 'ann'"), None).await;
    converge(&second, &exported(&first).await, None).await;
    for session in [&first, &second] {
        assert_eq!(owner(session).await, ("ann".to_owned(), false));
    }
}
