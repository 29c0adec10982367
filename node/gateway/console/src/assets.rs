//! Static files of the web console. Pages load their data with separate requests, so these files
//! contain no user-supplied text. `make generate` builds the script and the style sheet from
//! `web/src`.

/// The paths of all pages, as in `web/src/routes.ts`. They share one document, whose script renders
/// the page.
pub(crate) const PAGES: &[&str] = &[
    "/",
    "/queues",
    "/queue",
    "/topics",
    "/topic",
    "/groups",
    "/group",
    "/subscriptions",
    "/exchanges",
    "/exchange",
    "/messages",
    "/events",
    "/stream",
    "/schemas",
    "/schema",
    "/transactions",
    "/connections",
    "/access",
    "/history",
    "/shards",
];

/// Returns the content type and content of the file at `path`.
pub(crate) fn file(path: &str) -> Option<(&'static str, &'static str)> {
    Some(match path {
        "/console.css" => ("text/css; charset=utf-8", include_str!("../generated/console.css")),
        "/console.js" => {
            ("text/javascript; charset=utf-8", include_str!("../generated/console.js"))
        }
        "/icon.svg" => ("image/svg+xml", include_str!("../files/icon.svg")),
        _ if PAGES.contains(&path) => {
            ("text/html; charset=utf-8", include_str!("../files/index.html"))
        }
        _ => return None,
    })
}
