//! The additions of this release to `kontiki_client::latest`. Frozen: do not edit.

use kontiki_client::latest::*;

fields!(DescribeGroupResponse { members: Vec<GroupMember> });
fields!(GroupLag { copied: Option<bool> });
