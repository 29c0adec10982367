//! The order of retries, the connections of a subscription, and its checkpoint.

use kontiki_broker::queues::{NewMessage, Send};

use super::*;

impl Fixture {
    async fn find(&self) -> Subscription {
        subscription::find(&self.session, STORE, &self.key).await.unwrap()
    }

    fn admin(&self) -> Admin {
        Admin { session: self.session.clone(), store: STORE.to_owned() }
    }

    async fn update(&self, change: impl FnOnce(&mut settings::Settings)) {
        let mut changed = self.find().await.definition.settings;
        change(&mut changed);
        Box::pin(self.admin().update(self.key.clone(), changed)).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_retry_takes_the_slot_that_its_nack_has_freed() {
    let it = Box::pin(Fixture::on("s", "RoundRobin")).await;
    it.append("s", 13).await;
    it.wait_for(13, 0).await;
    let (mut consumer, mut revisions) = (it.connect(4).await, Vec::new());
    for _ in 0..21 {
        let delivery = consumer.next().await;
        let revision = delivery.event.as_ref().unwrap().revision;
        let fails = (4..12).contains(&revision) && delivery.retries == Some(0);
        let action = if fails { wire::NackAction::Retry } else { wire::NackAction::Skip };
        consumer.settle(delivery, action).await;
        revisions.push(revision);
    }
    assert_eq!(revisions, [0, 1, 2, 3, 4, 5, 6, 7, 4, 5, 6, 7, 8, 9, 10, 11, 8, 9, 10, 11, 12]);
}

#[tokio::test(start_paused = true)]
async fn connections_of_all_listeners_are_described_but_identified_only_to_those_allowed() {
    let it = Box::pin(Fixture::on("s", "DispatchToSingle")).await;
    it.update(|changed| changed.extra_statistics = true).await;
    let (broker, limits) = (it.node.broker.clone(), kontiki_grpc::Options::default());
    let gateway = Arc::new(Gateway { broker, store: STORE.to_owned(), limits });
    let listeners = [Connections::serve(&gateway.broker), Connections::serve(&gateway.broker)];
    let mut request = Request::new(());
    request.metadata_mut().insert("connection-name", "worker".parse().unwrap());
    let mut first = it.connect_as(Caller::of(&request, &listeners[0]), 5).await;
    it.append("s", 3).await;
    first.take(1, wire::NackAction::Skip).await;
    let _held = (first.next().await, first.next().await);
    let _second = it.connect_as(Caller::of(&request, &listeners[1]), 7).await;
    let connections = async |session: &Session| {
        describe(Arc::clone(&gateway), session.clone(), it.find().await).await.connections
    };
    let all = connections(&it.session).await;
    let counts = |one: &wire::Connection| (one.delivered_total, one.in_flight, one.free_slots);
    assert_eq!(all.iter().map(counts).collect::<Vec<_>>(), [(3, 2, 3), (0, 0, 7)]);
    let user = it.session.client().principal().name();
    assert_eq!((all[0].user.as_str(), all[0].name.as_str()), (user, "worker"));
    assert!(!all[0].measurements.is_empty() && all[1].measurements.is_empty());

    let (name, roles) = ("ann".to_owned(), vec!["reader".to_owned()]);
    it.session.create_user(NewUser { name, roles, ..NewUser::default() }).await.unwrap();
    let authenticator = it.node.broker.authenticator();
    let login = authenticator.authenticate(Credentials::Certificate("ann"), None).await.unwrap();
    let reader = it.node.broker.session(Listener::unnamed(Protocol::Kurrent), login.client);
    let seen = connections(&reader).await;
    assert_eq!(seen.len(), 2);
    assert!(seen.iter().all(|one| one.user.is_empty() && one.name.is_empty()), "{seen:?}");
}

#[tokio::test(start_paused = true)]
async fn only_a_settled_link_is_a_checkpoint_of_a_category() {
    let it = Box::pin(Fixture::on("$ce-a", "DispatchToSingle")).await;
    let Subscription { definition, events, .. } = it.find().await;
    let mut from_end = definition.settings;
    from_end.start = settings::Start::End;
    Box::pin(it.admin().delete(it.key.clone())).await.unwrap();
    it.append("a-1", 2).await;
    Box::pin(it.admin().create(it.key.clone(), from_end, events)).await.unwrap();
    let (idle, queue) = (it.connect(1).await, it.find().await.queue);
    it.limit("a-1", LimitChanges { count_max: Some(9), ..LimitChanges::default() }).await;
    let is_discarded =
        async || it.session.describe_queue(&queue).await.unwrap().totals.acknowledged == 1;
    Box::pin(eventually("the metadata event is discarded", is_discarded)).await;
    drop(idle);

    it.update(|changed| changed.start = settings::Start::At(2)).await;
    let mut consumer = it.connect(1).await;
    assert_eq!(consumer.take(1, wire::NackAction::Skip).await, ["1@a-1"]);
    it.wait_for(0, 0).await;
    drop(consumer);
    it.update(|changed| changed.start = settings::Start::At(0)).await;
    it.append("a-2", 1).await;
    assert_eq!(it.connect(1).await.take(1, wire::NackAction::Skip).await, ["0@a-2"]);
}

#[tokio::test(start_paused = true)]
async fn a_message_that_is_not_an_event_is_parked() {
    let it = Box::pin(Fixture::on("s", "RoundRobin")).await;
    let messages = vec![NewMessage { body: "misdirected".into(), ..NewMessage::default() }];
    let send = Send { queue: it.find().await.queue, messages, timeout: Duration::from_secs(30) };
    Box::pin(it.session.send(send)).await.unwrap();
    let _consumer = it.connect(1).await;
    it.wait_for(0, 1).await;
}
