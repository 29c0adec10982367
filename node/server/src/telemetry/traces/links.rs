//! Converts the trace contexts that message spans carry as a field to links, and samples by them.

use kontiki_broker::trace::{LINKS_FIELD, TRACEPARENT, TRACESTATE};
use opentelemetry::propagation::{Extractor, TextMapPropagator as _};
use opentelemetry::trace::{Link, SpanBuilder, SpanKind, TraceContextExt as _, TraceId, Tracer};
use opentelemetry::{Context, KeyValue};
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{Sampler, SamplingResult, SdkTracer, ShouldSample};

use super::settings::Sampling;

/// A tracer that adds a span's links before the sampler sees it. Message spans are never entered,
/// so they reach the tracer when they end, with all their fields.
pub(super) struct LinkingTracer {
    pub(super) tracer: SdkTracer,
    pub(super) sampling: Sampling,
}

impl Tracer for LinkingTracer {
    type Span = opentelemetry_sdk::trace::Span;

    fn build_with_context(&self, mut builder: SpanBuilder, parent: &Context) -> Self::Span {
        let attributes = builder.attributes.get_or_insert_default();
        let Some(index) = attributes.iter().position(|it| it.key.as_str() == LINKS_FIELD) else {
            return self.tracer.build_with_context(builder, parent);
        };
        let field = attributes.swap_remove(index);
        let links: Vec<Link> = field.value.as_str().lines().filter_map(link).collect();
        // A span that is sampled for its links starts a trace, unless its parent is exported too.
        let is_root = self.sampling.is_parent_based
            && has_sampled(&links)
            && !parent.span().span_context().is_sampled();
        let root = Context::new();
        let parent = if is_root { &root } else { parent };
        self.tracer.build_with_context(builder.with_links(links), parent)
    }
}

pub(super) fn sampler(sampling: Sampling) -> Sampler {
    let ratio = Sampler::TraceIdRatioBased(sampling.ratio);
    match sampling.is_parent_based {
        true => Sampler::ParentBased(Box::new(LinkBased(ratio))),
        false => ratio,
    }
}

/// Samples a span that links to a sampled context, and leaves other spans to the inner sampler.
#[derive(Debug, Clone)]
struct LinkBased(Sampler);

impl ShouldSample for LinkBased {
    fn should_sample(
        &self,
        parent: Option<&Context>,
        trace_id: TraceId,
        name: &str,
        kind: &SpanKind,
        attributes: &[KeyValue],
        links: &[Link],
    ) -> SamplingResult {
        let always = Sampler::AlwaysOn;
        let sampler = if has_sampled(links) { &always } else { &self.0 };
        sampler.should_sample(parent, trace_id, name, kind, attributes, links)
    }
}

fn has_sampled(links: &[Link]) -> bool {
    links.iter().any(|link| link.span_context.is_sampled())
}

fn link(line: &str) -> Option<Link> {
    let (parent, state) = line.split_once(' ')?;
    let headers = LinkHeaders { parent, state };
    let context = TraceContextPropagator::new().extract_with_context(&Context::new(), &headers);
    let span = context.span().span_context().clone();
    span.is_valid().then(|| Link::with_context(span))
}

struct LinkHeaders<'a> {
    parent: &'a str,
    state: &'a str,
}

impl Extractor for LinkHeaders<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        match key {
            TRACEPARENT => Some(self.parent),
            TRACESTATE => Some(self.state),
            _ => None,
        }
    }

    fn keys(&self) -> Vec<&str> {
        vec![TRACEPARENT, TRACESTATE]
    }
}
