//! ACLs. `binding` converts them from and to their wire form, and `filter` selects them.

mod binding;
pub(super) mod create;
pub(super) mod delete;
pub(super) mod describe;
mod filter;
