// The data of the page, and the links that the diagram draws from it.

import type { Binding, Exchange, Graph, Path, PathStep, Target } from '../../generated/responses';

/** All bindings from one exchange to one destination, or the route to an alternate exchange. */
export interface Link extends PathStep {
  labels: string[];
  isTaken: boolean;
}

/** The destinations that each type of exchange selects. */
export const KINDS: Record<string, string> = {
  direct: 'the bindings whose key equals the routing key',
  topic: 'the bindings whose pattern matches the routing key',
  fanout: 'all bindings',
  headers: 'the bindings whose arguments match the headers',
  'consistent-hash': 'one binding, chosen by consistent hashing',
  'modulus-hash': 'one binding, chosen by the hash of the routing key',
  random: 'one binding, chosen at random',
};

/** Returns the type without its parameter, such as the header that is hashed. */
export const baseKind = (exchange: Exchange): string => exchange.kind.split(' ')[0];

export const findExchange = (graph: Graph, name: string): Exchange | undefined =>
  graph.exchanges.find((exchange) => exchange.name === name);

export const targetId = ({ kind, name }: Target): string => `${kind} ${name}`;

export const stepId = (step: PathStep): string =>
  JSON.stringify([step.source, targetId(step.to), step.is_alternate]);

function labelsOf(binding: Binding): string[] {
  const { key, filter, is_suspended } = binding;
  const labels = [key, binding.arguments, filter && `if ${filter}`, is_suspended && 'suspended'];
  return labels.filter((label): label is string => Boolean(label));
}

/** Returns the links of the graph, and those of the path that the graph omits. */
export function linksOf(graph: Graph, path?: Path): Link[] {
  const links = new Map<string, Link>();
  const linkOf = (step: PathStep): Link => {
    const link = links.get(stepId(step)) ?? { ...step, labels: [], isTaken: false };
    links.set(stepId(step), link);
    return link;
  };
  for (const binding of graph.bindings) {
    const { source, to } = binding;
    linkOf({ source, to, is_alternate: false }).labels.push(...labelsOf(binding));
  }
  for (const { name, alternate } of graph.exchanges) {
    if (alternate === null || !findExchange(graph, alternate)) continue;
    linkOf({ source: name, to: { kind: 'exchange', name: alternate }, is_alternate: true });
  }
  // These come first, so that the path is visible without scrolling.
  const omitted = (path?.steps ?? []).filter((step) => !links.has(stepId(step))).map(linkOf);
  for (const step of path?.steps ?? []) linkOf(step).isTaken = true;
  return [...new Set([...omitted, ...links.values()])];
}
