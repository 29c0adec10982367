//! Tests that each listener advertises its configured address to clients.

use kontiki_it::api::Api;
use kontiki_it::{Cluster, LaunchConfig, ports};
use kontiki_proto::v1::MetadataRequest;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metadata_returns_advertised_address_of_listener() {
    let outside = ports::free().expect("free ports");
    let config =
        format!("[listen.outside]\naddress = \"{outside}\"\nadvertise = \"example.com:31000\"\n");
    let launch = LaunchConfig { config: Some(config), ..LaunchConfig::default() };
    let cluster = Cluster::launch("listeners", 1, launch).await;
    let advertised = async |api: Api| {
        let response = api.log().metadata(MetadataRequest::default()).await.unwrap().into_inner();
        response.nodes.into_iter().map(|node| node.address).collect::<Vec<_>>()
    };
    assert_eq!(advertised(Api::new(outside)).await, ["example.com:31000"]);
    let default_address = cluster.addresses()[0];
    assert_eq!(advertised(Api::new(default_address)).await, [default_address.to_string()]);
}
