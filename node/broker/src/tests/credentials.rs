//! The lifetime of logins, the credentials that a login may create, and the limits of users.

use std::time::Duration;

use futures_util::FutureExt as _;
use kontiki_access::{Credentials, NewUser, Quota, QuotaChange, UserChange};
use kontiki_storage::memory::Disk;
use tempfile::TempDir;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::fetch::{self, FetchPartition};
use crate::queues::{self, Message, NewMessage, Receive};
use crate::requests::Request;
use crate::testing::{self, tokens};
use crate::{
    Broker, BrokerConfig, Client, Code, Error, Kind, Listener, Protocol, Routing, Session,
};

const PASSWORD: &str = "correct horse";
const OTHER_PASSWORD: &str = "battery staple";
const ANN: Credentials<'_> = Credentials::Password { name: "ann", password: PASSWORD };
const ROOT: Credentials<'_> = Credentials::Password { name: "root", password: PASSWORD };
const TOKEN: Credentials<'_> = Credentials::Token(tokens::FIRST);
/// The default connection limit per user.
const CONNECTIONS: u32 = 2;
/// A wait that is long enough for the credential files to be reloaded, but too short for the token
/// to expire.
const PAUSE: Duration = Duration::from_secs(8);

/// A node with the file administrator `root`, the user `ann` and the queue `q`.
struct Fixture {
    broker: Broker,
    operator: Session,
    directory: TempDir,
}

impl Fixture {
    async fn new(role: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("administrators");
        std::fs::write(&file, format!("root:{PASSWORD}")).unwrap();
        let mut access = tokens::options(directory.path());
        (access.administrator_file, access.connections_max) = (Some(file), CONNECTIONS);
        let start = testing::start(&Disk::new(), tokens::FIRST_EXPIRES_MS - 200_000);
        let broker = testing::run(BrokerConfig { access, ..start }).await;
        let operator = broker.session(Listener::unnamed(Protocol::Grpc), Client::anonymous());
        operator.create_user(user("ann", PASSWORD, role)).await.unwrap();
        let (queue, settings) = ("q".to_owned(), Default::default());
        let create = queues::Create { queue, settings, validate_only: false, if_not_exists: false };
        operator.create_queue(create).await.unwrap();
        Self { broker, operator, directory }
    }

    async fn log_in(&self, credentials: Credentials<'_>) -> Session {
        let entry = self.broker.authenticator().authenticate(credentials, None).await.unwrap();
        self.broker.session(Listener::unnamed(Protocol::Grpc), entry.client)
    }

    async fn alter(&self, change: UserChange) {
        self.operator.alter_user(change).await.unwrap();
        sleep(Duration::from_millis(10)).await;
    }

    async fn write(&self, file: &str, text: &str) {
        std::fs::write(self.directory.path().join(file), text).unwrap();
        sleep(PAUSE).await;
    }

    async fn send(&self) {
        let messages = vec![NewMessage { body: "a".into(), ..NewMessage::default() }];
        let send = queues::Send { queue: "q".to_owned(), messages, timeout: PAUSE };
        self.operator.send(send).await.unwrap();
    }
}

fn user(name: &str, password: &str, role: &str) -> NewUser {
    NewUser { name: name.into(), password: password.into(), roles: vec![role.into()], quota: None }
}

fn change(name: &str) -> UserChange {
    UserChange { name: name.to_owned(), ..UserChange::default() }
}

fn set_password(name: &str, password: &str) -> UserChange {
    UserChange { password: Some(password.to_owned()), ..change(name) }
}

fn lock(name: &str) -> UserChange {
    UserChange { disabled: Some(true), ..change(name) }
}

fn has_ended(session: &Session) -> bool {
    session.ended().now_or_never().is_some()
}

fn receive(wait_ms: u32) -> Receive {
    Receive { queue: "q".to_owned(), max: 1, wait_ms, ..Receive::default() }
}

async fn begin_receive(session: Session) -> JoinHandle<Result<Vec<Message>, Error>> {
    let pending = tokio::spawn(async move { session.receive(receive(60_000)).await });
    sleep(Duration::from_secs(1)).await;
    pending
}

#[tokio::test(start_paused = true)]
async fn an_expiring_credential_creates_no_permanent_one_for_its_user() {
    let node = Fixture::new("administrator").await;
    node.operator.delete_user("ann".to_owned()).await.unwrap();
    for name in ["ann", "CN=ann"] {
        node.operator.create_user(user(name, "", "administrator")).await.unwrap();
    }
    for credentials in [TOKEN, Credentials::Certificate("ann")] {
        let ann = node.log_in(credentials).await;
        assert!(ann.client().may_do_everything());
        let hash = kontiki_access::rabbitmq_hash(OTHER_PASSWORD);
        for denied in [
            ann.alter_user(set_password("ann", OTHER_PASSWORD)).await,
            ann.import_password("ann".to_owned(), &hash).await,
            ann.create_access_key("ann".to_owned()).await.map(drop),
        ] {
            assert_eq!(denied.unwrap_err().code, Code::NOT_PERMITTED);
        }
    }
    node.log_in(TOKEN).await.create_user(user("bob", PASSWORD, "reader")).await.unwrap();
    node.alter(set_password("ann", PASSWORD)).await;
    node.log_in(ANN).await.create_access_key("ann".to_owned()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn only_the_current_password_lets_its_user_replace_it() {
    let node = Fixture::new("reader").await;
    let (id, secret) = node.operator.create_access_key("ann".to_owned()).await.unwrap();
    for credentials in [TOKEN, Credentials::Password { name: &id, password: &secret }] {
        let ann = node.log_in(credentials).await;
        let denied = ann.alter_user(set_password("ann", OTHER_PASSWORD)).await;
        assert_eq!(denied.unwrap_err().code, Code::NOT_PERMITTED);
    }
    let ann = node.log_in(ANN).await;
    ann.alter_user(set_password("ann", OTHER_PASSWORD)).await.unwrap();
    sleep(PAUSE).await;
    assert!(ann.alter_user(set_password("ann", PASSWORD)).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_login_ends_with_its_own_credential_only() {
    let node = Fixture::new("reader").await;
    let (id, secret) = node.operator.create_access_key("ann".to_owned()).await.unwrap();
    let key = Credentials::Password { name: &id, password: &secret };
    let mut sessions = Vec::new();
    for credentials in [ANN, key, ROOT, TOKEN] {
        sessions.push(node.log_in(credentials).await);
    }
    let ended = || sessions.iter().map(has_ended).collect::<Vec<_>>();
    node.alter(set_password("ann", PASSWORD)).await;
    node.write("administrators", &format!("root:{PASSWORD}\nsecond:{PASSWORD}")).await;
    assert_eq!(ended(), [false; 4]);
    node.alter(set_password("ann", OTHER_PASSWORD)).await;
    assert_eq!(ended(), [true, false, false, false]);
    node.operator.delete_access_key("ann".to_owned(), id.clone()).await.unwrap();
    sleep(PAUSE).await;
    assert_eq!(ended(), [true, true, false, false]);
    node.write("administrators", &format!("root:{OTHER_PASSWORD}")).await;
    assert_eq!(ended(), [true, true, true, false]);
    node.write("jwks", &tokens::JWKS.replace("pRuT", "AAAA")).await;
    assert_eq!(ended(), [true; 4]);
    for (session, credentials) in sessions.iter().zip([ANN, key, ROOT, TOKEN]) {
        assert_eq!(
            session.who_am_i().unwrap_err().code,
            Code::PERMISSIONS_CHANGED,
            "a later request"
        );
        assert!(
            node.broker.authenticator().authenticate(credentials, None).await.is_err(),
            "not cached"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_login_ends_when_its_token_expires() {
    let node = Fixture::new("reader").await;
    let ann = node.log_in(TOKEN).await;
    let ended = timeout(Duration::from_secs(300), ann.ended()).await.expect("the login ends");
    assert_eq!(ended.code, Code::PERMISSIONS_CHANGED);
    assert!(ann.time_ms() >= tokens::FIRST_EXPIRES_MS);
    let denied = node.broker.authenticator().authenticate(TOKEN, None).await.unwrap_err();
    assert_eq!(denied.code, Code::NOT_AUTHENTICATED);
    node.log_in(Credentials::Token(tokens::SECOND)).await.who_am_i().unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_waiting_receive_ends_with_its_access_and_uses_no_attempt() {
    let without_roles = UserChange { roles: Some(Vec::new()), ..change("ann") };
    for revocation in [lock("ann"), without_roles, set_password("ann", OTHER_PASSWORD)] {
        let node = Fixture::new("reader").await;
        let pending = begin_receive(node.log_in(ANN).await).await;
        node.alter(revocation).await;
        node.send().await;
        assert_eq!(pending.await.unwrap().unwrap_err().code, Code::PERMISSIONS_CHANGED);
        assert_eq!(node.operator.receive(receive(1_000)).await.unwrap()[0].acquired, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_leased_just_before_a_user_is_locked_is_released_without_an_attempt() {
    let node = Fixture::new("reader").await;
    let ann = node.log_in(ANN).await;
    let mut receiving = Box::pin(ann.receive(receive(60_000)));
    assert!(timeout(Duration::from_secs(1), &mut receiving).await.is_err());
    node.send().await;
    node.alter(lock("ann")).await;
    assert_eq!(receiving.await.unwrap_err().code, Code::PERMISSIONS_CHANGED);
    assert_eq!(node.operator.receive(receive(1_000)).await.unwrap()[0].acquired, 1);
}

#[tokio::test(start_paused = true)]
async fn a_waiting_receive_survives_unrelated_permission_changes() {
    let node = Fixture::new("reader").await;
    let pending = begin_receive(node.log_in(ANN).await).await;
    node.alter(UserChange { roles: Some(vec!["writer".to_owned()]), ..change("ann") }).await;
    node.send().await;
    assert_eq!(pending.await.unwrap().unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn locking_a_user_ends_a_waiting_fetch_and_request() {
    let node = Fixture::new("writer").await;
    let create = crate::topics::NewTopic {
        topic: "t".to_owned(),
        partitions: 1,
        settings: Default::default(),
        validate_only: false,
        if_not_exists: false,
        queue: None,
    };
    node.operator.create_topic(create).await.unwrap();
    let (ann, wait) = (node.log_in(ANN).await, Duration::from_secs(20));
    let partition = FetchPartition { topic: "t".to_owned(), partition: 0, offset: 0, max_bytes: 0 };
    let (partitions, routing) = (vec![partition], Routing::Forward);
    let fetch = fetch::Request {
        partitions,
        min_bytes: 1,
        max_bytes: 0,
        max_wait: wait,
        routing,
        isolation: fetch::Isolation::Uncommitted,
    };
    let message = NewMessage::default();
    let request = Request { queue: "q".to_owned(), message, timeout: wait, reservation: None };
    let locking = sleep(PAUSE).then(|()| node.alter(lock("ann")));
    let (fetched, reply, ()) =
        tokio::join!(ann.fetch(fetch).boxed(), ann.request(request).boxed(), locking);
    assert_eq!(fetched.map(drop).unwrap_err().code, Code::PERMISSIONS_CHANGED);
    let error = reply.map(drop).unwrap_err();
    assert_eq!((error.kind, error.code), (Kind::Unknown, Code::PERMISSIONS_CHANGED));
}

#[tokio::test(start_paused = true)]
async fn a_cluster_user_of_the_same_name_does_not_affect_a_file_administrator() {
    let node = Fixture::new("reader").await;
    let quota = Some(Quota { connections: 1, requests_per_s: 1, bytes_per_s: 0 });
    node.write("administrators", "").await;
    node.operator.create_user(NewUser { quota, ..user("root", "", "reader") }).await.unwrap();
    node.write("administrators", &format!("root:{PASSWORD}")).await;
    let (name, password) = &node.operator.create_access_key("root".to_owned()).await.unwrap();
    let cluster_user = node.log_in(Credentials::Password { name, password }).await;
    let _occupied = cluster_user.client().usage().unwrap().connect().unwrap();
    let before = node.log_in(ROOT).await;
    node.alter(lock("root")).await;
    assert!(has_ended(&cluster_user));
    let root = node.log_in(ROOT).await;
    assert!((0..10).all(|_| root.list_users("", 0).is_ok()));
    let usage = root.client().usage().unwrap();
    let connections: Vec<_> = (0..CONNECTIONS).map(|_| usage.connect()).collect();
    assert!(connections.iter().all(Result::is_ok));
    root.delete_user("root".to_owned()).await.unwrap();
    sleep(PAUSE).await;
    assert!(!has_ended(&before));
}

#[tokio::test(start_paused = true)]
async fn changing_one_limit_keeps_the_others_also_concurrently() {
    let node = Fixture::new("reader").await;
    let alter = |change| node.operator.alter_user_limits("ann".to_owned(), change);
    let quota = || node.operator.list_users("", 0).unwrap().0[0].quota.unwrap();
    let keep = QuotaChange::default();
    let (first, second) = tokio::join!(
        alter(QuotaChange { requests_per_s: Some(50), ..keep }),
        alter(QuotaChange { bytes_per_s: Some(1 << 20), ..keep }),
    );
    first.and(second).unwrap();
    let expected = Quota { connections: CONNECTIONS, requests_per_s: 50, bytes_per_s: 1 << 20 };
    assert_eq!(quota(), expected);
    alter(QuotaChange { connections: Some(0), ..keep }).await.unwrap();
    assert_eq!(quota(), Quota { connections: 0, ..expected });
    assert!(alter(QuotaChange { bytes_per_s: Some(1), ..keep }).await.is_err());
}
