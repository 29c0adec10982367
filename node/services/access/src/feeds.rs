//! The rights of a feed, which are those that its owner's login would have now.

use kontiki_state::catalog::FeedOwner;
use kontiki_state::catalog::access::{Access, Kind, Right};

use crate::claims::OTHER_USER;
use crate::grants::Grants;
use crate::roles::{self, CERTIFICATE, LoginKind};

/// Whether the owner of a feed may read a topic.
pub fn feed_may_read(access: &Access, owner: &FeedOwner, topic: &str) -> bool {
    feed_topics(access, owner)(topic)
}

/// Returns [`feed_may_read`] for many topics.
pub fn feed_topics(access: &Access, owner: &FeedOwner) -> impl Fn(&str) -> bool + use<> {
    let grants = owner_roles(access, owner).map(|roles| Grants::of(access, &owner.user, &roles));
    move |topic| grants.as_ref().is_some_and(|it| it.allow(Right::Read, Kind::Topic, topic))
}

/// Whether the owner of a feed exists and can log in. Otherwise the feed copies nothing.
pub fn is_feed_owner_active(access: &Access, owner: &FeedOwner) -> bool {
    owner_roles(access, owner).is_some()
}

fn owner_roles(access: &Access, owner: &FeedOwner) -> Option<Vec<String>> {
    let created_ms = access.user(&owner.user).map(|user| user.created_ms);
    if owner.created_ms.is_some() && owner.created_ms != created_ms {
        return None;
    }
    let login = if roles::has(&owner.roles, CERTIFICATE) {
        LoginKind::Certificate
    } else if owner.created_ms.is_some() && owner.roles.is_empty() {
        LoginKind::Password
    } else {
        LoginKind::Token { roles: owner.roles.clone() }
    };
    roles::resolve(access, &owner.user, &login, roles::has(&owner.roles, OTHER_USER)).ok()
}
