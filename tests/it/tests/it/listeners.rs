//! Tests that each listener advertises its configured address to clients.

use kontiki_it::api::Api;
use kontiki_it::{Cluster, Launch, ports};
use kontiki_proto::v1::MetadataRequest;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_of_a_listener_are_told_what_it_advertises() {
    let outside = ports::free();
    let config =
        format!("[listen.outside]\naddress = \"{outside}\"\nadvertise = \"example.com:31000\"\n");
    let launch = Launch { config: Some(config), ..Launch::default() };
    let cluster = Cluster::launch("listeners", 1, launch).await;
    let told = async |api: Api| {
        let answer = api.log().metadata(MetadataRequest::default()).await.unwrap().into_inner();
        answer.nodes.into_iter().map(|node| node.address).collect::<Vec<_>>()
    };
    assert_eq!(told(Api::to(outside)).await, ["example.com:31000"]);
    let own = cluster.addresses()[0];
    assert_eq!(told(Api::to(own)).await, [own.to_string()]);
}
