//! The HTTP/1.1 endpoint for operators. It has its own port, so that it stays reachable when
//! clients have exhausted their connection limits.
//!
//! `/metrics`, `/livez` and `/readyz` are for monitoring systems; the last two need no login. All
//! other paths belong to the console, a live web view of the cluster.
//!
//! | module | contents |
//! |---|---|
//! | `serve` | the HTTP server |
//! | `endpoint`, `session` | routing and authentication |
//! | `scrape` | who may read `/metrics` |
//! | `login` | login and logout through OpenID Connect |
//! | `logout` | logout from a password login |
//! | `provider`, `keys` | requests to OpenID providers, and fetching their signing keys |
//! | `response`, `errors` | responses, and the status codes of broker errors |
//! | `options` | settings |
//! | `guard` | the console's mode, and protection against other sites |
//! | `assets` | static files: the document, style sheet and script |
//! | `request` | API requests and routes |
//! | `views` | the data and actions of each page, as JSON under `/api/` |
//! | `list` | server-side search, sorting and pagination |
//! | `content` | previews of keys, values and headers |
//! | `encoding` | encoding of sent messages with their destination's schema |
//!
//! The pages are Preact components in `web/src/pages`.

mod assets;
mod body;
mod content;
mod dev;
mod encoding;
mod endpoint;
mod errors;
mod guard;
mod keys;
mod list;
mod login;
mod logout;
mod options;
mod provider;
mod request;
mod response;
mod scrape;
mod serve;
mod session;
mod views;

#[cfg(test)]
mod tests;

pub use self::endpoint::{HttpEndpoint, ReadinessCheck};
pub use self::keys::KeyFetcher;
pub use self::login::Login;
pub use self::options::{Mode, Options, secure_url};
pub use self::serve::{Limits, serve};
