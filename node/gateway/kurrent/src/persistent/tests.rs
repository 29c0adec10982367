//! Deliveries and parked streams of a subscription, and projected streams, on a node.

mod consumers;

use std::time::Duration;

use kontiki_broker::access::{Credentials, NewUser};
use kontiki_broker::events::event::NewEvent;
use kontiki_broker::events::request::{Append, EventFilter, Expected, LimitChanges};
use kontiki_broker::testing::{self, Disk, TestNode, eventually};
use kontiki_broker::{BrokerConfig, Listener, Protocol, Session, access};
use tokio::time::{sleep, timeout};
use tonic::Code;

use super::*;
use crate::append::{self, Failure};
use crate::event::wire_name;
use crate::wire::streams::streams_server::Streams as _;
use crate::wire::streams::{self as stream_wire, read_options, stream_start};
use crate::wire::{RecordedEvent, persistent as wire};

const STORE: &str = "_events";
const PARKED: &str = "$persistentsubscription-$all::g-parked";

struct Fixture {
    node: TestNode,
    session: Session,
    key: Key,
}

impl Fixture {
    async fn start(strategy: &str) -> Self {
        Box::pin(Self::on("$all", strategy)).await
    }

    async fn on(source: &str, strategy: &str) -> Self {
        let access = access::Options { enabled: true, ..access::Options::default() };
        let config = BrokerConfig { access, ..testing::start(&Disk::new(), 1_700_000_000_000) };
        let node = Box::pin(TestNode::start(config)).await;
        let settings = wire::Settings {
            strategy: strategy.to_owned(),
            resolve_links: true,
            retries_max: 10,
            ..wire::Settings::default()
        };
        let options = wire::DefineOptions {
            legacy_stream: Some(wire_name(source)),
            group: "g".to_owned(),
            settings: Some(settings),
            ..wire::DefineOptions::default()
        };
        let request = DefineRequest { options: Some(options) };
        let (key, settings, events) = settings::decode(request).unwrap();
        let events = if key.stream.is_some() { events } else { EventFilter::default() };
        let admin = Admin { session: node.session(), store: STORE.to_owned() };
        Box::pin(admin.create(key.clone(), settings, events)).await.unwrap();
        Self { session: node.session(), node, key }
    }

    async fn append(&self, stream: &str, count: usize) {
        write(&self.session, vec![event(stream, "Paid", ""); count]).await.unwrap();
    }

    async fn limit(&self, stream: &str, limits: LimitChanges) {
        self.session.alter_stream(STORE, stream, limits).await.unwrap();
    }

    async fn delete(&self, stream: &str, is_permanent: bool) {
        self.session.delete_stream(STORE, stream, Expected::Any, is_permanent).await.unwrap();
    }

    /// Waits until the subscription reports these numbers of waiting and parked events.
    async fn wait_for(&self, waiting: i32, parked: i64) {
        let has_counts = async || {
            // Some waits last many seconds of paused time.
            sleep(Duration::from_millis(100)).await;
            let found = subscription::find(&self.session, STORE, &self.key).await.unwrap();
            let info = info::describe(self.session.clone(), STORE.to_owned(), found).await;
            (info.waiting, info.parked, info.in_flight) == (waiting, parked, 0)
        };
        Box::pin(eventually("the counts change", has_counts)).await;
    }

    async fn connect(&self, buffer_size: i32) -> Consumer {
        self.connect_as(Caller::default(), buffer_size).await
    }

    async fn connect_as(&self, caller: Caller, buffer_size: i32) -> Consumer {
        let ((requests, incoming), (outgoing, responses)) = (mpsc::channel(16), mpsc::channel(16));
        let (session, incoming) = (self.session.clone(), ReceiverStream::new(incoming).boxed());
        let (store, turns) = (STORE.to_owned(), Arc::default());
        tokio::spawn(read::serve(session, store, turns, caller, incoming, outgoing));
        let mut consumer = Consumer { requests, responses };
        let (stream, group) = (Some(wire_name(self.key.source_name())), "g".to_owned());
        let options =
            wire::ReadOptions { stream, group, buffer_size, ..wire::ReadOptions::default() };
        consumer.send(wire::read_request::Content::Options(options)).await;
        consumer.responses.recv().await.unwrap().unwrap();
        consumer
    }

    /// Parks `count` new events of a stream.
    async fn park(&self, stream: &str, count: usize) {
        let mut consumer = self.connect(1).await;
        self.append(stream, count).await;
        consumer.take(count, wire::NackAction::Park).await;
        self.wait_for(0, i64::try_from(count).unwrap()).await;
    }

    fn streams(&self) -> crate::streams::Service {
        let (broker, limits) = (self.node.broker.clone(), kontiki_grpc::Options::default());
        crate::streams::Service::new(Arc::new(Gateway { broker, store: STORE.to_owned(), limits }))
    }

    async fn open_parked(
        &self,
        mode: read_options::Mode,
        backward: bool,
    ) -> ReceiverStream<Result<stream_wire::ReadResponse, Status>> {
        let origin = backward.then_some(stream_start::Origin::End(Empty {}));
        self.open(PARKED, origin, mode, backward).await
    }

    async fn open(
        &self,
        stream: &str,
        origin: Option<stream_start::Origin>,
        mode: read_options::Mode,
        backward: bool,
    ) -> ReceiverStream<Result<stream_wire::ReadResponse, Status>> {
        let start = stream_wire::StreamStart { stream: Some(wire_name(stream)), origin };
        let options = stream_wire::ReadOptions {
            source: Some(read_options::Source::Stream(start)),
            mode: Some(mode),
            backward,
            resolve_links: true,
            ..stream_wire::ReadOptions::default()
        };
        let request = call(&self.session, stream_wire::ReadRequest { options: Some(options) });
        self.streams().read(request).await.unwrap().into_inner()
    }

    async fn read_parked(&self, count: u64, backward: bool) -> Vec<String> {
        let responses = self.open_parked(read_options::Mode::Count(count), backward).await;
        responses.map(summary).collect().await
    }

    async fn delete_parked(&self, session: &Session, revision: u64) -> Result<(), Code> {
        let expected = Some(stream_wire::target::Expected::Revision(revision));
        let target =
            Some(stream_wire::Target { stream: Some(wire_name(PARKED)), expected, deadline: None });
        let request = call(session, stream_wire::DeleteRequest { target });
        Box::pin(self.streams().delete(request)).await.map(drop).map_err(|error| error.code())
    }
}

struct Consumer {
    requests: mpsc::Sender<Result<ReadRequest, Status>>,
    responses: mpsc::Receiver<Result<ReadResponse, Status>>,
}

impl Consumer {
    async fn send(&self, content: wire::read_request::Content) {
        self.requests.send(Ok(ReadRequest { content: Some(content) })).await.unwrap();
    }

    async fn next(&mut self) -> wire::Delivery {
        let response = timeout(Duration::from_secs(60), self.responses.recv()).await;
        let content = response.expect("an event arrives").unwrap().unwrap().content;
        let Some(wire::read_response::Content::Delivery(delivery)) = content else {
            panic!("not a delivery");
        };
        delivery
    }

    async fn settle(&self, delivery: wire::Delivery, action: wire::NackAction) {
        let ids = delivery.link.or(delivery.event).and_then(|it| it.id).into_iter().collect();
        let nack = wire::Nack { ids, action: action.into(), reason: "failed".to_owned() };
        self.send(wire::read_request::Content::Nack(nack)).await;
    }

    /// Settles the next `count` events, and returns their names.
    async fn take(&mut self, count: usize, action: wire::NackAction) -> Vec<String> {
        let mut names = Vec::new();
        for _ in 0..count {
            let delivery = self.next().await;
            names.push(name(delivery.event.as_ref()));
            self.settle(delivery, action).await;
        }
        names
    }
}

fn call<T>(session: &Session, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.extensions_mut().insert(session.clone());
    request
}

fn event(stream: &str, event_type: &str, data: &'static str) -> NewEvent {
    let (stream, event_type) = (stream.to_owned(), event_type.to_owned());
    NewEvent { stream, event_type, data: data.into(), ..NewEvent::default() }
}

async fn write(session: &Session, events: Vec<NewEvent>) -> Result<(), Code> {
    let append = Append { events, allows_reserved: true, ..Append::default() };
    match Box::pin(append::all(session, STORE, vec![append], Default::default())).await.remove(0) {
        Ok(_) => Ok(()),
        Err(Failure::Other(error)) => Err(error.code()),
        Err(failure) => panic!("{failure:?}"),
    }
}

fn name(event: Option<&RecordedEvent>) -> String {
    let Some(event) = event else { return "none".to_owned() };
    let stream = String::from_utf8_lossy(&event.stream.as_ref().unwrap().name);
    format!("{}@{stream}", event.revision)
}

/// Returns the revision and the target of a link, or the kind of another response.
fn summary(response: Result<stream_wire::ReadResponse, Status>) -> String {
    use stream_wire::read_response::Content;
    let content = response.unwrap().content.unwrap();
    if let Content::Event(read) = &content {
        return format!("{} {}", read.link.as_ref().unwrap().revision, name(read.event.as_ref()));
    }
    String::from(if matches!(content, Content::StreamNotFound(_)) { "not found" } else { "other" })
}

#[tokio::test(start_paused = true)]
async fn events_that_are_hidden_after_they_were_copied_are_skipped() {
    let it = Box::pin(Fixture::start("DispatchToSingle")).await;
    for stream in ["aged", "counted", "truncated", "deleted", "tombstoned"] {
        it.append(stream, 2).await;
    }
    let links = ["0@deleted", "1@counted", "0@later"].map(|to| event("links", "$>", to));
    write(&it.session, links.into()).await.unwrap();
    it.wait_for(13, 0).await;
    it.limit("aged", LimitChanges { age_ms_max: Some(1_000), ..LimitChanges::default() }).await;
    it.limit("counted", LimitChanges { count_max: Some(1), ..LimitChanges::default() }).await;
    it.limit("truncated", LimitChanges { truncate_before: Some(1), ..LimitChanges::default() })
        .await;
    it.delete("deleted", false).await;
    it.delete("tombstoned", true).await;
    sleep(Duration::from_secs(1)).await;
    let mut consumer = it.connect(3).await;
    let names = consumer.take(4, wire::NackAction::Skip).await;
    assert_eq!(names, ["1@counted", "1@truncated", "1@counted", "none"]);
    it.wait_for(0, 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_consumer_that_keeps_up_gets_events_that_are_hidden_at_once() {
    let it = Box::pin(Fixture::start("DispatchToSingle")).await;
    it.limit("s", LimitChanges { count_max: Some(1), ..LimitChanges::default() }).await;
    let mut consumer = it.connect(2).await;
    it.append("s", 5).await;
    let names = consumer.take(5, wire::NackAction::Skip).await;
    assert_eq!(names, ["0@s", "1@s", "2@s", "3@s", "4@s"]);
    it.wait_for(0, 0).await;
    sleep(Duration::from_secs(1)).await;
    let deletion = event("$$t", "$metadata", r#"{"$tb":9223372036854775807}"#);
    write(&it.session, vec![event("t", "Closed", ""), deletion]).await.unwrap();
    assert_eq!(consumer.take(1, wire::NackAction::Skip).await, ["0@t"]);
}

#[tokio::test(start_paused = true)]
async fn deleted_events_are_not_retried_replayed_or_sent_after_a_full_buffer() {
    let it = Box::pin(Fixture::start("DispatchToSingle")).await;
    let mut consumer = it.connect(1).await;
    it.append("s", 1).await;
    consumer.take(1, wire::NackAction::Park).await;
    it.wait_for(0, 1).await;
    it.append("s", 3).await;
    let held = consumer.next().await;
    it.delete("s", false).await;
    consumer.settle(held, wire::NackAction::Retry).await;
    let admin = Admin { session: it.session.clone(), store: STORE.to_owned() };
    Box::pin(admin.replay(it.key.clone(), None)).await.unwrap();
    it.wait_for(0, 0).await;
    it.append("last", 1).await;
    assert_eq!(consumer.take(1, wire::NackAction::Skip).await, ["0@last"]);
}

#[tokio::test(start_paused = true)]
async fn hidden_events_leave_the_queues_without_a_consumer() {
    let it = Box::pin(Fixture::start("Pinned")).await;
    it.park("deleted", 2).await;
    sleep(Duration::from_secs(1)).await;
    it.limit("aged", LimitChanges { age_ms_max: Some(40_000), ..LimitChanges::default() }).await;
    for (stream, count) in [("deleted", 600), ("aged", 2), ("kept", 1)] {
        it.append(stream, count).await;
    }
    it.wait_for(603, 2).await;
    it.delete("deleted", false).await;
    it.wait_for(3, 0).await;
    it.wait_for(1, 0).await;
    it.session.delete_topic(STORE).await.unwrap();
    let found = subscription::find(&it.session, STORE, &it.key).await.unwrap();
    let is_empty =
        async || it.session.describe_queue(&found.queue).await.unwrap().counts.available == 0;
    Box::pin(eventually("the copies of a deleted store are removed", is_empty)).await;
}

#[tokio::test(start_paused = true)]
async fn pinned_groups_links_by_the_streams_of_their_targets() {
    let it = Box::pin(Fixture::start("Pinned")).await;
    let links = ["0@a", "0@b", "1@a", "invalid"].map(|to| event("links", "$>", to));
    write(&it.session, links.into()).await.unwrap();
    it.wait_for(4, 0).await;
    let found = subscription::find(&it.session, STORE, &it.key).await.unwrap();
    let page = it.session.peek(&found.queue, 0, 10).await.unwrap();
    let groups: Vec<_> = page.messages.iter().map(|(message, _)| message.group.as_str()).collect();
    assert_eq!(groups, ["a", "b", "a", "links"]);
}

#[tokio::test(start_paused = true)]
async fn the_parked_stream_is_read_truncated_and_deleted() {
    let it = Box::pin(Fixture::start("DispatchToSingle")).await;
    assert_eq!(it.read_parked(9, false).await, ["not found"]);
    it.park("s", 4).await;
    assert_eq!(it.read_parked(2, false).await, ["0 0@s", "1 1@s"]);
    assert_eq!(it.read_parked(3, true).await, ["3 3@s", "2 2@s", "1 1@s"]);
    let metadata = |data| vec![event(&format!("$${PARKED}"), "$metadata", data)];
    write(&it.session, metadata(r#"{"$tb":2}"#)).await.unwrap();
    assert_eq!(it.read_parked(9, true).await, ["3 3@s", "2 2@s"]);
    for refused in [metadata(r#"{"$maxCount":1}"#), vec![event(PARKED, "Paid", "")]] {
        assert_eq!(write(&it.session, refused).await, Err(Code::Unimplemented));
    }

    let (name, roles) = ("ann".to_owned(), vec!["writer".to_owned()]);
    it.session.create_user(NewUser { name, roles, ..NewUser::default() }).await.unwrap();
    let authenticator = it.node.broker.authenticator();
    let login = authenticator.authenticate(Credentials::Certificate("ann"), None).await.unwrap();
    let writer = it.node.broker.session(Listener::unnamed(Protocol::Kurrent), login.client);
    assert_eq!(it.delete_parked(&writer, 3).await, Err(Code::PermissionDenied));
    assert_eq!(write(&writer, metadata(r#"{"$tb":4}"#)).await, Err(Code::PermissionDenied));
    assert_eq!(it.delete_parked(&it.session, 2).await, Err(Code::FailedPrecondition));
    it.wait_for(0, 2).await;

    it.delete_parked(&it.session, 3).await.unwrap();
    assert_eq!(it.read_parked(9, false).await, ["not found"]);
    let mode = read_options::Mode::Subscription(Default::default());
    let live = it.open_parked(mode, false).await.map(summary);
    it.park("t", 1).await;
    assert_eq!(it.read_parked(9, false).await, ["4 0@t"]);
    let first = timeout(Duration::from_secs(60), live.take(3).collect::<Vec<_>>()).await.unwrap();
    assert!(first.iter().any(|response| response == "4 0@t"), "{first:?}");
}

#[tokio::test(start_paused = true)]
async fn a_category_is_read_and_resumed_by_revisions_that_a_deletion_does_not_change() {
    use read_options::Mode;
    use stream_start::Origin;
    let it = Box::pin(Fixture::start("DispatchToSingle")).await;
    let read = async |origin: Option<Origin>, count: u64, backward: bool| -> Vec<String> {
        let responses = it.open("$ce-a", origin, Mode::Count(count), backward).await;
        responses.map(summary).collect().await
    };
    assert_eq!(read(None, 9, false).await, ["not found"]);
    for stream in ["a-1", "b-1", "a-2", "a-1"] {
        it.append(stream, 1).await;
    }
    assert_eq!(read(None, 9, false).await, ["1 0@a-1", "3 0@a-2", "4 1@a-1"]);
    assert_eq!(read(Some(Origin::Revision(3)), 9, true).await, ["3 0@a-2", "1 0@a-1"]);
    assert_eq!(read(Some(Origin::End(Empty {})), 1, true).await, ["4 1@a-1"]);
    assert!(read(Some(Origin::Revision(5)), 9, false).await.is_empty());

    it.delete("a-1", false).await;
    assert_eq!(read(None, 1, false).await, ["3 0@a-2"]);
    let subscribe = async |after: u64| {
        it.open("$ce-a", Some(Origin::Revision(after)), Mode::Subscription(Empty {}), false).await
    };
    let mut resumed = subscribe(3).await.map(summary);
    assert_eq!(resumed.by_ref().take(3).collect::<Vec<_>>().await, ["other", "5 0@$$a-1", "other"]);
    it.append("a-2", 1).await;
    assert_eq!(resumed.next().await.unwrap(), "6 1@a-2");

    let beyond_the_end = subscribe(7).await.next().await.unwrap();
    assert_eq!(beyond_the_end.unwrap_err().code(), Code::InvalidArgument);
}

#[tokio::test(start_paused = true)]
async fn a_subscription_to_a_category_delivers_links_that_are_settled_by_their_ids() {
    let it = Box::pin(Fixture::on("$ce-a", "Pinned")).await;
    it.limit("a-1", LimitChanges { count_max: Some(9), ..LimitChanges::default() }).await;
    for stream in ["a-1", "b-1", "a-2"] {
        it.append(stream, 1).await;
    }
    let mut consumer = it.connect(1).await;
    for expected in [["2@$ce-a", "0@a-1"], ["4@$ce-a", "0@a-2"]] {
        let delivery = consumer.next().await;
        assert_eq!([name(delivery.link.as_ref()), name(delivery.event.as_ref())], expected);
        consumer.settle(delivery, wire::NackAction::Park).await;
    }
    it.wait_for(0, 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_category_without_a_recent_event_has_a_checkpoint() {
    let it = Box::pin(Fixture::on("$ce-a", "DispatchToSingle")).await;
    it.append("b-1", 1).await;
    let has_checkpoint = async || {
        let found = subscription::find(&it.session, STORE, &it.key).await.unwrap();
        info::describe(it.session.clone(), STORE.to_owned(), found).await.checkpoint == "1"
    };
    Box::pin(eventually("the checkpoint passes the other category", has_checkpoint)).await;
}

#[tokio::test(start_paused = true)]
async fn a_replay_includes_an_event_whose_nack_is_still_in_transit() {
    let it = Box::pin(Fixture::start("DispatchToSingle")).await;
    let mut consumer = it.connect(1).await;
    it.append("s", 1).await;
    let admin = Admin { session: it.session.clone(), store: STORE.to_owned() };
    let held = consumer.next().await;
    let replay = tokio::spawn(Box::pin(admin.replay(it.key.clone(), None)));
    sleep(Duration::from_millis(50)).await;
    consumer.settle(held, wire::NackAction::Park).await;
    replay.await.unwrap().unwrap();
    assert_eq!(consumer.take(1, wire::NackAction::Skip).await, ["0@s"]);
}

#[tokio::test(start_paused = true)]
async fn a_new_start_repeats_no_acknowledged_event() {
    let it = Box::pin(Fixture::on("s", "DispatchToSingle")).await;
    it.append("s", 4).await;
    let mut consumer = it.connect(1).await;
    consumer.take(4, wire::NackAction::Skip).await;
    it.wait_for(0, 0).await;
    drop(consumer);
    // The change of the strategy replaces the queue.
    for (first, strategy) in [(2, settings::Strategy::Pinned), (0, settings::Strategy::Pinned)] {
        let found = subscription::find(&it.session, STORE, &it.key).await.unwrap();
        let mut changed = found.definition.settings;
        (changed.start, changed.strategy) = (settings::Start::At(first), strategy);
        let admin = Admin { session: it.session.clone(), store: STORE.to_owned() };
        Box::pin(admin.update(it.key.clone(), changed)).await.unwrap();
    }
    it.append("s", 1).await;
    assert_eq!(it.connect(1).await.take(1, wire::NackAction::Skip).await, ["4@s"]);
}

#[tokio::test(start_paused = true)]
async fn pinned_by_correlation_groups_by_the_correlation_id_or_else_the_stream() {
    let it = Box::pin(Fixture::start("PinnedByCorrelation")).await;
    let correlated = |stream| NewEvent {
        metadata: r#"{"$correlationId":"c"}"#.into(),
        ..event(stream, "Paid", "")
    };
    let events = vec![correlated("a"), correlated("b"), event("a", "Paid", "")];
    write(&it.session, events).await.unwrap();
    it.wait_for(3, 0).await;
    let found = subscription::find(&it.session, STORE, &it.key).await.unwrap();
    let page = it.session.peek(&found.queue, 0, 10).await.unwrap();
    let groups: Vec<_> = page.messages.iter().map(|(message, _)| message.group.as_str()).collect();
    assert_eq!(groups, ["c", "c", "a"]);
}

#[tokio::test(start_paused = true)]
async fn an_append_may_exceed_the_default_size_limit_but_not_one_that_is_set() {
    let it = Box::pin(Fixture::on("other", "DispatchToSingle")).await;
    let large = NewEvent { data: vec![0; 1_100_000].into(), ..event("s", "Scanned", "") };
    write(&it.session, vec![large.clone()]).await.unwrap();
    let settings = [("message_bytes_max".to_owned(), "1MiB".to_owned())].into();
    it.session.alter_topic(STORE, settings, Vec::new(), false).await.unwrap();
    let append = Append { events: vec![large], allows_reserved: true, ..Append::default() };
    let refused = Box::pin(append::one(&it.session, STORE, append)).await;
    assert!(matches!(refused, Err(Failure::TooLarge { bytes_max: 1_048_576, .. })), "{refused:?}");
}

#[tokio::test(start_paused = true)]
async fn the_list_for_a_stream_without_subscriptions_is_not_found() {
    let it = Box::pin(Fixture::on("s", "DispatchToSingle")).await;
    let (broker, limits) = (it.node.broker.clone(), kontiki_grpc::Options::default());
    let service = Service::new(Arc::new(Gateway { broker, store: STORE.to_owned(), limits }));
    for (stream, expected) in [("s", Ok(1)), ("other", Err(Code::NotFound))] {
        let source = Some(wire::ListSource { stream: Some(wire_name(stream)), all: None });
        let request = ListRequest { options: Some(wire::ListOptions { source }) };
        let listed = service.list(call(&it.session, request)).await;
        let count = listed.map(|response| response.into_inner().subscriptions.len());
        assert_eq!(count.map_err(|error| error.code()), expected);
    }
}
