//! Tests of whether a failed call may have reached the other node.

use kontiki_proto::node::ReadRequest;
use kontiki_proto::node::peer_client::PeerClient;
use tokio::net::{TcpListener, TcpSocket};
use tonic::transport::Endpoint;

use super::may_have_arrived;

async fn failure_at(port: u16) -> tonic::Status {
    let endpoint = Endpoint::from_shared(format!("http://127.0.0.1:{port}")).expect("an address");
    let mut client = PeerClient::new(endpoint.connect_lazy());
    client.read(ReadRequest::default()).await.expect_err("no server responds")
}

#[tokio::test]
async fn a_call_that_never_connected_has_not_arrived() {
    // Bound but not listening: connections are refused, and no other process can take the port.
    let refusing = TcpSocket::new_v4().expect("a socket");
    refusing.bind(([127, 0, 0, 1], 0).into()).expect("a port");
    let port = refusing.local_addr().expect("the socket is bound").port();
    assert!(!may_have_arrived(&failure_at(port).await));
}

#[tokio::test]
async fn a_call_on_a_closed_connection_may_have_arrived() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let port = listener.local_addr().expect("the socket is bound").port();
    let hangs_up = async {
        use tokio::io::AsyncReadExt as _;
        let (mut connection, _) = listener.accept().await.expect("the client connects");
        let mut some = [0; 64];
        let read = connection.read(&mut some).await.expect("the client sends data");
        assert!(read > 0);
    };
    let (failure, ()) = tokio::join!(failure_at(port), hangs_up);
    assert!(may_have_arrived(&failure), "{failure:?}");
    let too_large = tonic::Status::out_of_range("decoded message length too large");
    assert!(may_have_arrived(&too_large));
}
