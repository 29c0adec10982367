//! The table `[push.NAME]` of a link file.

use std::path::PathBuf;
use std::time::Duration;

use http::HeaderValue;
use serde::Deserialize;
use toml::Spanned;

use super::endpoint::{Endpoint, parse_secret};
use super::{Feed, Output, Push};
use crate::Error;
use crate::config::{Connection, Loader};
use crate::http::Scope;
use crate::rate::RateLimit;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Section {
    cluster: Option<Connection>,
    queue: Option<Spanned<String>>,
    topic: Option<Spanned<String>>,
    from: Option<Spanned<Start>>,
    ordered: Option<Spanned<bool>>,
    url: Spanned<String>,
    secret_files: Spanned<Vec<Spanned<PathBuf>>>,
    authorization_file: Option<Spanned<PathBuf>>,
    ca_file: Option<Spanned<PathBuf>>,
    content_type: Option<Spanned<String>>,
    output_queue: Option<Spanned<String>>,
    output_topic: Option<Spanned<String>>,
    output_bytes_max: Option<Spanned<u64>>,
    concurrency: Option<Spanned<u64>>,
    messages_per_second: Option<Spanned<u64>>,
    timeout: Option<Spanned<String>>,
    outage_max: Option<Spanned<String>>,
    behind_max: Option<Spanned<String>>,
    #[serde(default)]
    allow_http: bool,
    #[serde(default)]
    allow_private: bool,
    #[serde(default)]
    allow_missed: u64,
}

#[derive(Deserialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
enum Start {
    Earliest,
    Latest,
}

impl Section {
    pub(crate) fn load(&self, loader: &Loader<'_>, name: &Spanned<String>) -> Result<Push, Error> {
        let names = [&self.queue, &self.topic, &self.output_queue, &self.output_topic];
        if let Some(empty) = names.into_iter().flatten().find(|it| it.get_ref().is_empty()) {
            return Err(loader.error(empty, "the name is empty"));
        }
        let (queue, feed) = self.input(loader, name)?;
        let concurrency = loader.number(("concurrency", &self.concurrency), 1..=4_096)?;
        let rate =
            loader.number(("messages_per_second", &self.messages_per_second), 1..=1 << 30)?;
        let outage_max = loader.duration(("outage_max", &self.outage_max), 0..=604_800_000)?;
        Ok(Push {
            output: self.output(loader, &queue)?,
            endpoint: self.endpoint(loader)?,
            client: loader.client(name, self.cluster.as_ref())?,
            queue,
            feed,
            concurrency: concurrency.unwrap_or(16) as usize,
            rate: rate.map(RateLimit::new),
            outage_max: outage_max.unwrap_or(Duration::from_secs(3_600)),
            behind_max: loader.behind_max(&self.behind_max)?,
        })
    }

    fn input(
        &self,
        loader: &Loader<'_>,
        name: &Spanned<String>,
    ) -> Result<(String, Option<Feed>), Error> {
        match (&self.queue, &self.topic, &self.from, &self.ordered) {
            (Some(_), None, Some(from), _) => Err(loader.error(from, "from needs topic")),
            (Some(_), None, _, Some(ordered)) => {
                Err(loader.error(ordered, "ordered needs topic: a FIFO queue is always ordered"))
            }
            (Some(queue), None, ..) => Ok((queue.get_ref().clone(), None)),
            (None, Some(topic), from, ordered) => {
                let feed = Feed {
                    pattern: topic.get_ref().clone(),
                    is_from_earliest: from
                        .as_ref()
                        .is_some_and(|it| *it.get_ref() == Start::Earliest),
                    is_ordered: ordered.as_ref().is_none_or(|it| *it.get_ref()),
                    allowed_missed: self.allow_missed,
                    progress: Default::default(),
                };
                Ok((format!("link.{}", name.get_ref()), Some(feed)))
            }
            (Some(_), Some(_), ..) | (None, None, ..) => {
                Err(loader.error(name, "set either queue or topic"))
            }
        }
    }

    fn output(&self, loader: &Loader<'_>, queue: &str) -> Result<Option<Output>, Error> {
        let (name, output): (_, fn(String) -> Output) =
            match (&self.output_queue, &self.output_topic) {
                (Some(_), Some(topic)) => {
                    return Err(loader.error(topic, "set either output_queue or output_topic"));
                }
                (Some(queue), None) => (queue, Output::Queue),
                (None, Some(topic)) => (topic, Output::Topic),
                (None, None) => {
                    let unused = |it| Err(loader.error(it, "output_bytes_max needs an output"));
                    return self.output_bytes_max.as_ref().map_or(Ok(None), unused);
                }
            };
        let is_read = |topic: &Spanned<String>| {
            self.output_topic.is_some() && may_match(topic.get_ref(), name.get_ref())
        };
        if name.get_ref() == queue || self.topic.as_ref().is_some_and(is_read) {
            return Err(loader.error(name, "the output is also the input: use another name"));
        }
        Ok(Some(output(name.get_ref().clone())))
    }

    fn endpoint(&self, loader: &Loader<'_>) -> Result<Endpoint, Error> {
        let timeout = loader.duration(("timeout", &self.timeout), 10..=3_600_000)?;
        let timeout = timeout.unwrap_or(Duration::from_secs(30));
        let scope = if self.allow_private { Scope::Private } else { Scope::Public };
        let (url, client) =
            crate::http::load(loader, (&self.url, self.ca_file.as_ref()), scope, timeout)?;
        if url.scheme() == "http" && !self.allow_http {
            return Err(loader.error(&self.url, "url: use https://, or set allow_http = true"));
        }
        if !(1..=2).contains(&self.secret_files.get_ref().len()) {
            let expected = "secret_files must name one file, or two during a rotation";
            return Err(loader.error(&self.secret_files, expected));
        }
        let key = |file| parse_secret(&loader.secret(file)?).map_err(|it| loader.error(file, it));
        let authorization = self.authorization_file.as_ref().map(|file| {
            let value = HeaderValue::from_str(&loader.secret(file)?);
            let mut value =
                value.map_err(|_| loader.error(file, "expected an HTTP header's value"))?;
            value.set_sensitive(true);
            Ok::<_, Error>(value)
        });
        let content_type = self.content_type.as_ref().map(|text| {
            HeaderValue::from_str(text.get_ref()).map_err(|_| loader.error(text, "invalid type"))
        });
        let bytes_max =
            loader.number(("output_bytes_max", &self.output_bytes_max), 1..=16 << 20)?;
        let has_output = self.output_queue.is_some() || self.output_topic.is_some();
        Ok(Endpoint {
            client,
            url,
            keys: self.secret_files.get_ref().iter().map(key).collect::<Result<_, _>>()?,
            authorization: authorization.transpose()?,
            content_type: content_type
                .unwrap_or(Ok(HeaderValue::from_static("application/json")))?,
            output_bytes_max: has_output.then_some(bytes_max.unwrap_or(1 << 20) as usize),
        })
    }
}

/// Whether a feed's pattern selects a topic: `*` stands for one word, and `>` for one or more.
pub(super) fn may_match(pattern: &str, topic: &str) -> bool {
    let mut words = topic.split('.');
    for part in pattern.split('.') {
        match words.next() {
            Some(_) if part == ">" => return true,
            Some(word) if part == "*" || part == word => {}
            Some(_) | None => return false,
        }
    }
    words.next().is_none()
}
