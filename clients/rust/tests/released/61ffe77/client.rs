//! The calls that this release added to `LatestAdmin`. Frozen: do not edit.

// The names that `call!` uses.
use kontiki_client::{Error, LatestAdmin as Admin, latest as v1};

call!(switch_primary(SwitchPrimaryRequest) -> SwitchPrimaryResponse);
call!(describe_grace(DescribeGraceRequest) -> DescribeGraceResponse);
call!(change_grace(ChangeGraceRequest) -> ChangeGraceResponse);
call!(describe_group(DescribeGroupRequest) -> DescribeGroupResponse);
