//! `kontiki subscribe`: reads records from all topics that match a pattern, optionally filtered.

use std::io::{self, BufWriter, Write as _};
use std::str::FromStr;

use clap::{Args, ValueEnum};
use kontiki_client::{Position, Published, SubscribeOptions, Subscription, v1};
use v1::content_filter::Filter;
use v1::start_at::At;

use super::consume::sink::{RecordFormat, write};
use super::conversion::ConversionArgs;
use super::globals::strip_bom;
use super::position::{Start, TIME_FORMS};
use super::{CommandError, Globals, output};

/// Start position of a subscription (`--from`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SubscriptionStart(pub(super) At);

impl FromStr for SubscriptionStart {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.parse::<Start>() {
            Ok(Start::At(Position::Earliest)) => Ok(Self(At::Earliest(true))),
            Ok(Start::At(Position::Latest)) => Ok(Self(At::Latest(true))),
            Ok(Start::At(Position::Timestamp(ms))) => Ok(Self(At::TimestampMs(ms))),
            Ok(Start::At(Position::Offset(_)) | Start::Last(_)) => Err(
                "a subscription cannot start at an offset or at the last N records: use a time \
                 such as 15m, or `kontiki consume`"
                    .to_owned(),
            ),
            Err(_) => Err(format!("expected earliest, latest, {TIME_FORMS}")),
        }
    }
}

/// Topic pattern syntax.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum Syntax {
    /// `*` matches one word; a trailing `>` matches one or more words
    #[default]
    Nats,
    /// `*` matches one word; `#` matches zero or more words
    Amqp,
}

impl Syntax {
    pub(super) fn wire(self) -> v1::PatternSyntax {
        match self {
            Self::Nats => v1::PatternSyntax::Nats,
            Self::Amqp => v1::PatternSyntax::Amqp,
        }
    }
}

/// The part of a record that an SNS filter policy applies to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum PolicyOn {
    /// Record headers
    #[default]
    Headers,
    /// Record body, which must be a JSON object
    Body,
}

/// Flags for the pattern syntax and the content filter.
#[derive(Debug, Args)]
pub struct FilterArgs {
    /// Topic pattern syntax
    #[arg(long, value_enum, default_value_t, value_name = "SYNTAX")]
    pub(super) syntax: Syntax,
    /// Deliver only records that match this CEL expression, such as 'headers.color == "red" &&
    /// body.price > 10'
    #[arg(long, value_name = "CEL", value_parser = strip_bom)]
    filter: Option<String>,
    /// Deliver only records that match this Amazon SNS filter policy, such as '{"color":
    /// [{"prefix": "re"}]}'
    #[arg(long, value_name = "SNS-POLICY", value_parser = strip_bom, conflicts_with = "filter")]
    policy: Option<String>,
    /// Part of the record that --policy applies to
    #[arg(long, value_enum, default_value_t, value_name = "PART", requires = "policy")]
    policy_on: PolicyOn,
}

impl FilterArgs {
    pub(super) fn filter(&self) -> Option<Filter> {
        let cel = self.filter.clone().map(Filter::Cel);
        let policy = self.policy.clone().map(|text| match self.policy_on {
            PolicyOn::Headers => Filter::PolicyOnHeaders(text),
            PolicyOn::Body => Filter::PolicyOnBody(text),
        });
        cel.or(policy)
    }
}

/// Arguments of `kontiki subscribe`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
Prints each value followed by a newline. With --output json, each record is one line of JSON. On a
terminal, control characters are escaped. Press Ctrl-C to stop.

With --name, the subscription is durable: it is created if it does not exist, and resumes after
the last record printed. Use `kontiki subscription` to list and delete durable subscriptions.

Examples:
  kontiki subscribe 'orders.*'
  kontiki subscribe 'orders.>' --filter 'body.total > 100' --from earliest --output json
  kontiki subscribe '>' --policy '{\"kind\": [{\"prefix\": \"order.\"}]}' --name audit")]
pub struct SubscribeArgs {
    /// Topic pattern, such as 'orders.*'; optional if --name is an existing durable subscription
    #[arg(required_unless_present = "name")]
    pattern: Option<String>,
    #[command(flatten)]
    which: FilterArgs,
    /// Start position: earliest, latest, a date or time (2026-01-31, 2026-01-31T12:00:00+01:00; UTC
    /// by default), a duration ago (15m, 2h, 7d), or @MILLISECONDS since 1970 [default: latest]
    #[arg(long, value_name = "WHERE", allow_hyphen_values = true)]
    from: Option<SubscriptionStart>,
    /// Name of a durable subscription to create or resume
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Take over the durable subscription from its current consumer
    #[arg(long, requires = "name")]
    takeover: bool,
    /// Discard the durable subscription's positions and restart at --from
    #[arg(long, requires = "name")]
    reset: bool,
    /// Exit after this many records
    #[arg(long = "count", value_name = "NUMBER")]
    max_records: Option<u64>,
    /// Print each record's topic and this separator before its value
    #[arg(long, value_name = "TEXT")]
    topic_separator: Option<String>,
    #[command(flatten)]
    conversion: ConversionArgs,
}

/// Runs `kontiki subscribe`.
pub(super) async fn run(args: SubscribeArgs, globals: &Globals) -> Result<(), CommandError> {
    let client = args.conversion.apply(&globals.client()?);
    let from = args.from.map(|from| from.0);
    if let (Some(name), Some(pattern)) = (&args.name, &args.pattern) {
        let request = v1::CreateSubscriptionRequest {
            subscription: name.clone(),
            pattern: pattern.clone(),
            syntax: args.which.syntax.wire().into(),
            filter: args.which.filter().map(|filter| v1::ContentFilter { filter: Some(filter) }),
            from: from.map(|at| v1::StartAt { at: Some(at) }),
            if_not_exists: true,
        };
        client.admin().create_subscription(request).await?;
    }
    let subscribed = client.subscribe(SubscribeOptions {
        pattern: args.pattern.clone().unwrap_or_default(),
        syntax: args.which.syntax.wire(),
        filter: args.which.filter(),
        // A durable subscription resumes at its stored positions, unless it is reset.
        from: from.filter(|_| args.reset || args.name.is_none()),
        name: args.name.clone().unwrap_or_default(),
        takeover: args.takeover,
        reset: args.reset,
        ..SubscribeOptions::default()
    });
    let mut subscription = subscribed.await?;
    let form = if globals.is_json() { RecordFormat::Json } else { RecordFormat::for_stdout(None) };
    let result = print_records(&mut subscription, &args, &form).await;
    let closed = subscription.close().await;
    result?;
    Ok(closed?)
}

async fn print_records(
    subscription: &mut Subscription,
    args: &SubscribeArgs,
    form: &RecordFormat,
) -> Result<(), CommandError> {
    let mut out = BufWriter::new(io::stdout());
    let mut remaining = args.max_records.unwrap_or(u64::MAX);
    let interrupt = tokio::signal::ctrl_c();
    let stdout_closed = output::stdout_closed();
    tokio::pin!(interrupt, stdout_closed);
    while remaining > 0 {
        let published = tokio::select! {
            published = subscription.next() => published?,
            _ = &mut interrupt => break,
            () = &mut stdout_closed => break,
        };
        let published = limit_records(published, remaining);
        remaining -= published.records.len() as u64;
        let topic = kontiki_text::escape(&published.topic);
        for record in &published.records {
            args.conversion.report(&published.topic, published.partition, record);
            let separator = args.topic_separator.as_ref().filter(|_| *form != RecordFormat::Json);
            if let Some(separator) = separator {
                write!(out, "{topic}{separator}")?;
            }
            write(&mut out, form, &published.topic, published.partition, record)?;
        }
        out.flush()?;
        subscription.acknowledge(&published);
    }
    Ok(())
}

/// Truncates a batch to `max` records, so that the rest are neither printed nor acknowledged.
fn limit_records(mut published: Published, max: u64) -> Published {
    let max = usize::try_from(max).unwrap_or(usize::MAX);
    if published.records.len() > max {
        published.records.truncate(max);
        let next = published.records.last().map(|record| record.offset + 1);
        published.next_offset = next.unwrap_or(published.next_offset);
    }
    published
}

#[cfg(test)]
mod tests {
    use kontiki_client::ConsumedRecord;

    use super::*;

    #[test]
    fn start_is_a_keyword_or_a_time() {
        let parsed = |text: &str| text.parse::<SubscriptionStart>().map(|begin| begin.0);
        assert_eq!(parsed("earliest"), Ok(At::Earliest(true)));
        assert_eq!(parsed("latest"), Ok(At::Latest(true)));
        assert_eq!(parsed("@-5"), Ok(At::TimestampMs(-5)));
        assert_eq!(parsed("1970-01-02"), Ok(At::TimestampMs(86_400_000)));
        for invalid in ["", "17", "last:5", "@", "@x"] {
            assert!(parsed(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn truncated_records_are_not_acknowledged() {
        let record = |offset| ConsumedRecord {
            offset,
            timestamp_ms: 0,
            key: None,
            value: None,
            headers: Vec::new(),
        };
        let published = Published {
            topic: "t".to_owned(),
            partition: 0,
            records: vec![record(3), record(7), record(9)],
            next_offset: 20,
        };
        assert_eq!(limit_records(published.clone(), 3), published);
        let two = limit_records(published, 2);
        assert_eq!((two.records.len(), two.next_offset), (2, 8));
    }
}
