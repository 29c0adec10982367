//! The HTTP/1.1 endpoint for operators. It has its own port, so that it stays reachable when
//! clients have exhausted their connection limits.
//!
//! `/metrics`, `/livez` and `/readyz` are for monitoring systems and need no authentication. All
//! other paths belong to the console, a live web view of the cluster.
//!
//! | module | contents |
//! |---|---|
//! | `serve` | the HTTP server |
//! | `endpoint` | routing and authentication |
//! | `errors` | mapping of broker errors to status codes |
//! | `assets` | static files: the HTML layout, pages, style and script |
//! | `views` | the data of each page, as JSON at `/api/NAME` |
//! | `list` | server-side search, sorting and pagination |
//!
//! A console page consists of a file in `files/pages`, an entry in `assets::PAGES`, and a view that
//! provides its data. One shared script fills each HTML element with the data field that it names.

mod assets;
mod endpoint;
mod errors;
mod list;
mod serve;
mod views;

#[cfg(test)]
mod tests;

pub use self::endpoint::{HttpEndpoint, ReadinessCheck};
pub use self::serve::{Limits, serve};
