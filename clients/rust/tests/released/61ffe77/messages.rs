//! The additions of this release to `kontiki_client::v1`. Frozen: do not edit.

use kontiki_client::v1::*;

fields!(DescribeStandbyResponse { switch_status: Option<SwitchStatus> });
fields!(DescribeGraceRequest { after: String });
fields!(DescribeGraceResponse {
    periods: Vec<GracePeriod>,
    more: bool,
    until_ms: i64,
    low_disk_node_id: Option<u32>,
});
fields!(GracePeriod {
    name: String,
    kind: String,
    until_ms: i64,
    expiring: u64,
    also: Vec<String>,
    delivers_expired: bool,
});
fields!(ChangeGraceRequest { change: Option<change_grace_request::Change> });
variants!(change_grace_request::Change {
    EndTopic(String),
    EndQueue(String),
    EndAll(bool),
    DeliverExpired(String),
});
implements!(ChangeGraceResponse: Default);
fields!(SwitchStatus {
    cluster_id: String,
    fence_number: u64,
    fenced_for: String,
    decided_number: u64,
    accepted: bool,
    obstacle: String,
    missing_permissions: Vec<String>,
    only_default_store: bool,
});
fields!(SwitchPrimaryRequest { step: i32, number: u64, primary_id: String, standby_id: String });
implements!(SwitchPrimaryResponse: Default);
variants!(SwitchStep { Unspecified, Fence, Accept, Refuse, Lift });
fields!(FeedPartition { missed: u64 });
fields!(ListMirrorsRequest { deleted: bool });
fields!(Mirror { cutover: Option<MirrorCutover>, deleted: bool });
fields!(MirrorCutover { ends: Vec<u64>, link: u32 });
fields!(PromoteMirrorRequest { cutover: Option<MirrorCutover> });
