//! The error codes that this release added. Frozen: do not edit.

use kontiki_client::codes::*;

const _: () = assert!(STATE_FENCED == 293_u32);
const _: () = assert!(STATE_SWITCH_CONFLICT == 294_u32);
