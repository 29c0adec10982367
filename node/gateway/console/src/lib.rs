//! The pages for operators: HTTP/1.1 on a port of its own, so that they answer when clients have
//! used up theirs.
//!
//! `/metrics`, `/livez` and `/readyz` are for machines, and need no login. Everything else is the
//! console, for people: pages that show the cluster live.
//!
//! | module | what it holds |
//! |---|---|
//! | `serve` | connections |
//! | `pages` | which path answers what, and for whom |
//! | `refusal` | from the broker's kinds of errors to status codes |
//! | `shell` | the files that are sent to browsers: a frame with one page in it |
//! | `views` | what the pages show, as JSON at `/api/NAME`: one view for each page |
//! | `list` | lists are searched, sorted and cut into pages here, however long they are |
//!
//! A page of the console is a file in `files/pages`, a line in `shell::PAGES` and a view. The
//! script is the same for all: it puts what the view says into the elements that name it.

mod list;
mod pages;
mod refusal;
mod serve;
mod shell;
mod views;

#[cfg(test)]
mod tests;

pub use self::pages::{Pages, Ready};
pub use self::serve::{Limits, serve};
