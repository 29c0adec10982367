//! Tests of an acceptor's limits, over loopback.

use kontiki_broker::access::{Quota, Usage};
use prometheus_client::encoding::text;
use prometheus_client::registry::Registry;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;

async fn acceptor(connections_max: usize, first_byte_ms: u64) -> (Acceptor, Registry) {
    let connections = ConnectionMetrics::default();
    let mut registry = Registry::default();
    connections.register(&mut registry);
    let first_byte = Duration::from_millis(first_byte_ms);
    let options = AcceptOptions { connections_max, first_byte };
    let acceptor = Acceptor::bind("test", "127.0.0.1:0", options, connections).await;
    (acceptor.expect("there is a free port"), registry)
}

fn value(registry: &Registry, name: &str) -> u64 {
    let mut page = String::new();
    text::encode(&mut page, registry).unwrap();
    let label = format!("{name}{{listener=\"test\"}} ");
    let line = page.lines().find_map(|line| line.strip_prefix(&label));
    line.expect("the series exists from the start").parse().expect("a count")
}

#[tokio::test]
async fn a_connection_over_the_limit_is_closed_until_a_slot_is_free() {
    let (mut acceptor, registry) = acceptor(1, 60_000).await;
    assert_eq!(value(&registry, "connections_accepted_total"), 0);
    assert_eq!(value(&registry, "connections_refused_total"), 0);
    let address = acceptor.address().unwrap();
    let first = TcpStream::connect(address).await.unwrap();
    let accepted = acceptor.accept().await;
    let mut second = TcpStream::connect(address).await.unwrap();
    let mut byte = [0];
    let rejected = tokio::select! {
        _ = acceptor.accept() => panic!("the limit is reached"),
        read = second.read(&mut byte) => read,
    };
    assert!(matches!(rejected, Ok(0) | Err(_)), "{rejected:?}");
    assert_eq!(value(&registry, "connections"), 1);
    assert_eq!(value(&registry, "connections_refused_total"), 1);

    drop((accepted, first));
    assert_eq!(value(&registry, "connections"), 0);
    let _third = TcpStream::connect(address).await.unwrap();
    let _accepted = acceptor.accept().await;
    assert_eq!(value(&registry, "connections_accepted_total"), 2);
}

#[tokio::test(start_paused = true)]
async fn the_first_byte_timeout_closes_only_silent_connections() {
    let (mut acceptor, _) = acceptor(2, 1_000).await;
    let address = acceptor.address().unwrap();
    let _silent = TcpStream::connect(address).await.unwrap();
    let mut accepted = acceptor.accept().await.into_plain();
    let mut byte = [0];
    let error = accepted.read(&mut byte).await.expect_err("the first byte times out");
    assert_eq!(error.kind(), io::ErrorKind::TimedOut);

    let mut active = TcpStream::connect(address).await.unwrap();
    let pending = acceptor.accept().await;
    active.write_all(b"k").await.unwrap();
    // Wait for readiness first: the paused clock could otherwise skip to the timeout.
    pending.stream.readable().await.unwrap();
    let mut accepted = pending.into_plain();
    assert_eq!(accepted.read(&mut byte).await.unwrap(), 1);
    let more = tokio::time::timeout(Duration::from_secs(60), accepted.read(&mut byte)).await;
    assert!(more.is_err(), "no timeout after the first byte: {more:?}");
}

#[tokio::test]
async fn rate_limited_connections_transfer_small_chunks() {
    let (mut acceptor, _) = acceptor(1, 60_000).await;
    let mut client = TcpStream::connect(acceptor.address().unwrap()).await.unwrap();
    let mut accepted = acceptor.accept().await.into_plain();
    let quota = Quota { bytes_per_s: 1 << 20, ..Quota::default() };
    accepted
        .peer_info()
        .set_owner(Arc::new(Usage::new("ann".into(), quota)))
        .expect("within the quota");
    let data = [7; 64 << 10];
    assert_eq!(accepted.write(&data).await.unwrap(), 4 << 10);
    let slices = [io::IoSlice::new(&[]), io::IoSlice::new(&data), io::IoSlice::new(&data)];
    assert_eq!(accepted.write_vectored(&slices).await.unwrap(), 4 << 10);
    client.write_all(&data).await.unwrap();
    let mut read = vec![0; 64 << 10];
    assert_eq!(accepted.read(&mut read).await.unwrap(), 4 << 10);
    accepted.read_exact(&mut read[4 << 10..]).await.expect("the rest follows");
    assert!(read == data, "the data is unchanged");
}

/// Runs a listener whose connections send one byte and then wait. Returns its address and task.
async fn serving(
    state: &watch::Sender<ServingState>,
    audience: Audience,
) -> (SocketAddr, tokio::task::JoinHandle<()>) {
    let acceptor = acceptor(10, 60_000).await.0.following(state.subscribe(), audience);
    let address = acceptor.address().unwrap();
    let greet = async |mut connection: Connection| {
        connection.write_all(b"k").await.unwrap();
        let _ = connection.read(&mut [0]).await;
    };
    (address, tokio::spawn(acceptor.serve(std::future::pending(), greet)))
}

/// Connects, and waits until the connection is served.
async fn served(address: SocketAddr) -> io::Result<TcpStream> {
    let mut client = TcpStream::connect(address).await?;
    client.read_u8().await.map(|_| client)
}

#[tokio::test]
async fn an_isolated_node_ends_all_connections_and_listens_only_for_operators() {
    let state = watch::Sender::new(ServingState::Serving);
    let (applications, _) = serving(&state, Audience::Applications).await;
    let (operators, _) = serving(&state, Audience::Operators).await;
    let clients = [served(applications).await.unwrap(), served(operators).await.unwrap()];

    state.send_replace(ServingState::Isolated);
    for mut client in clients {
        assert!(client.read_u8().await.is_err());
    }
    assert!(TcpStream::connect(applications).await.is_err());
    let mut operator = served(operators).await.unwrap();

    state.send_replace(ServingState::Removed);
    assert!(operator.read_u8().await.is_err());
    assert!(TcpStream::connect(operators).await.is_err());

    state.send_replace(ServingState::Serving);
    for address in [applications, operators] {
        while served(address).await.is_err() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

#[tokio::test]
async fn a_partly_isolated_node_closes_only_the_port_and_connections_of_amqp() {
    let state = watch::Sender::new(ServingState::Serving);
    let (amqp, _) = serving(&state, Audience::AmqpApplications).await;
    let (others, _) = serving(&state, Audience::Applications).await;
    let (mut publisher, mut other) = (served(amqp).await.unwrap(), served(others).await.unwrap());

    state.send_replace(ServingState::PartlyIsolated);
    assert!(publisher.read_u8().await.is_err());
    assert!(TcpStream::connect(amqp).await.is_err());
    served(others).await.unwrap();
    let read = tokio::time::timeout(Duration::from_millis(100), other.read_u8()).await;
    assert!(read.is_err(), "the connection stays open: {read:?}");

    state.send_replace(ServingState::Serving);
    while served(amqp).await.is_err() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test]
async fn a_stopping_node_closes_its_port_while_connections_finish() {
    let state = watch::Sender::new(ServingState::Serving);
    let (address, task) = serving(&state, Audience::Operators).await;
    let client = served(address).await.unwrap();
    state.send_replace(ServingState::Stopping);
    while TcpStream::connect(address).await.is_ok() {
        tokio::task::yield_now().await;
    }
    assert!(!task.is_finished());
    drop(client);
    task.await.unwrap();
}

#[tokio::test]
async fn an_application_is_not_served_before_the_node_has_caught_up() {
    let state = watch::Sender::new(ServingState::CatchingUp);
    let (applications, _) = serving(&state, Audience::Applications).await;
    let (operators, _) = serving(&state, Audience::Operators).await;
    served(operators).await.unwrap();
    assert!(served(applications).await.is_err(), "the wait is limited");
    let mut client = TcpStream::connect(applications).await.unwrap();
    state.send_replace(ServingState::Serving);
    assert_eq!(client.read_u8().await.unwrap(), b'k');
}

#[tokio::test]
async fn listeners_share_a_budget_from_before_the_handshake() {
    let budget = ConnectionBudget::new(1);
    let mut first = acceptor(10, 60_000).await.0.with_budget(budget.clone());
    let (second, registry) = acceptor(10, 60_000).await;
    let mut second = second.with_budget(budget);
    let address = second.address().unwrap();
    let _idle = TcpStream::connect(first.address().unwrap()).await.unwrap();
    let pending = first.accept().await;
    let mut excess = TcpStream::connect(address).await.unwrap();
    let mut byte = [0];
    let rejected = tokio::select! {
        _ = second.accept() => panic!("the budget is exhausted"),
        read = excess.read(&mut byte) => read,
    };
    assert!(matches!(rejected, Ok(0) | Err(_)), "{rejected:?}");
    assert_eq!(value(&registry, "connections_refused_total"), 1);

    drop(pending);
    let _next = TcpStream::connect(address).await.unwrap();
    let _accepted = second.accept().await;
}

#[tokio::test]
async fn open_connections_count_toward_the_listener_and_its_budget() {
    let mut acceptor = acceptor(2, 60_000).await.0.with_budget(ConnectionBudget::new(4));
    let usage = acceptor.usage();
    let ratios = || {
        let mut survey = Survey::default();
        usage.observe(&mut survey);
        [Limit::ListenerConnections, Limit::FileDescriptors].map(|limit| survey.ratio(limit))
    };
    let _client = TcpStream::connect(acceptor.address().unwrap()).await.unwrap();
    let accepted = acceptor.accept().await;
    assert_eq!(ratios(), [0.5, 0.25]);
    drop(accepted);
    assert_eq!(ratios(), [0.0, 0.0]);
}
