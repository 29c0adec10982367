//! Static files of the web console: HTML pages, the style sheet and the script. Pages load their
//! data with separate requests, so these files contain no user-supplied text.

use std::fmt::Write as _;

const HTML: &str = "text/html; charset=utf-8";

/// A page of the console.
pub(crate) struct Page {
    /// URL path.
    pub(crate) path: &'static str,
    /// Page title.
    pub(crate) title: &'static str,
    /// Name of the endpoint from which the page loads its data: `/api/NAME`.
    pub(crate) view: &'static str,
    pub(crate) content: &'static str,
}

macro_rules! page {
    ($path:literal, $title:literal, $view:literal) => {
        Page {
            path: $path,
            title: $title,
            view: $view,
            content: include_str!(concat!("../files/pages/", $view, ".html")),
        }
    };
}

/// All pages, in navigation order.
pub(crate) const PAGES: &[Page] = &[
    page!("/", "Overview", "overview"),
    page!("/queues", "Queues", "queues"),
    page!("/topics", "Topics", "topics"),
    page!("/subscriptions", "Subscriptions", "subscriptions"),
    page!("/shards", "Shards", "shards"),
];

const FRAME: &str = include_str!("../files/frame.html");

/// HTML fragments shared by several pages, by placeholder.
const FRAGMENTS: [(&str, &str); 2] = [
    ("{{search}}", include_str!("../files/search.html")),
    ("{{turn}}", include_str!("../files/turn.html")),
];

/// Returns the content type and content of the file at `path`.
pub(crate) fn file(path: &str, node: u32) -> Option<(&'static str, String)> {
    let (kind, text) = match path {
        "/console.css" => ("text/css; charset=utf-8", include_str!("../files/console.css")),
        "/console.js" => ("text/javascript; charset=utf-8", include_str!("../files/console.js")),
        "/icon.svg" => ("image/svg+xml", include_str!("../files/icon.svg")),
        _ => {
            let page = PAGES.iter().find(|page| page.path == path)?;
            return Some((HTML, render_page(page, node)));
        }
    };
    Some((kind, text.to_owned()))
}

fn render_page(page: &Page, node: u32) -> String {
    let mut links = String::new();
    for Page { path, title, .. } in PAGES {
        let current = if *path == page.path { " aria-current=\"page\"" } else { "" };
        let link = format!("<li><a href=\"{path}\"{current}>{title}</a></li>");
        write!(links, "\n          {link}").expect("writing to a String cannot fail");
    }
    let mut text = FRAME.replace("{{content}}", page.content.trim_end());
    for (name, part) in FRAGMENTS {
        text = text.replace(name, part.trim_end());
    }
    let values = [
        ("{{links}}", links.as_str()),
        ("{{title}}", page.title),
        ("{{view}}", page.view),
        ("{{node}}", &node.to_string()),
        ("{{version}}", env!("CARGO_PKG_VERSION")),
    ];
    values.into_iter().fold(text, |text, (name, value)| text.replace(name, value))
}
