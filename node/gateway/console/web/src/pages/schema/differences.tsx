// The differences between two versions, as a unified diff.

import { structuredPatch } from 'diff';
import type { VNode } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { visible } from '../../components/content';
import { Loaded } from '../../components/page';
import { plural } from '../../format';
import type { SchemaDefinition } from '../../generated/responses';
import { LINES_PER_STEP, MoreLines, readableText, useDefinition } from './definition';
import './schema.css';

/** The comparison blocks the page, so it gives up after this time. */
const TIMEOUT_MS = 500;
const CONTEXT_LINES = 3;

function comparedText(definition: SchemaDefinition): string {
  const references = definition.references.map(
    ({ name, subject, version }) => `Reference ${name}: ${subject}, version ${version}\n`,
  );
  return `${visible(references.join(''))}${readableText(definition)}\n`;
}

/**
 * Returns lines that start with `+`, `-` or a space, and with `@` for a run of unchanged lines.
 * Returns undefined after the timeout.
 */
function compare(older: SchemaDefinition, newer: SchemaDefinition): string[] | undefined {
  const [from, to] = [comparedText(older), comparedText(newer)];
  const options = { context: CONTEXT_LINES, timeout: TIMEOUT_MS };
  const hunks = structuredPatch('', '', from, to, '', '', options)?.hunks;
  if (!hunks?.length) return hunks && [];
  const gap = (lines: number): string[] =>
    lines > 0 ? [`@${plural(lines, 'unchanged line')}`] : [];
  let next = 1;
  const lines = hunks.flatMap((hunk) => {
    const skipped = hunk.oldStart - next;
    next = hunk.oldStart + hunk.oldLines;
    return [...gap(skipped), ...hunk.lines];
  });
  return [...lines, ...gap(from.split('\n').length - next)];
}

function Line({ line }: { line: string }): VNode {
  if (line[0] === '+') return <ins>{line}</ins>;
  if (line[0] === '-') return <del>{line}</del>;
  return line[0] === '@' ? <span class="schema-gap">{line.slice(1)}</span> : <span>{line}</span>;
}

function Diff({ older, newer }: { older: SchemaDefinition; newer: SchemaDefinition }): VNode {
  const lines = useMemo(() => compare(older, newer), [older, newer]);
  const [shown, setShown] = useState(LINES_PER_STEP);
  if (!lines) {
    return (
      <p class="caution">
        These versions differ too much to compare here. Save them with{' '}
        <code>kontiki schema get</code>, and compare the files.
      </p>
    );
  }
  if (lines.length === 0) return <p class="empty">No differences.</p>;
  const marked = (mark: string): string =>
    plural(lines.filter((line) => line[0] === mark).length, 'line');
  return (
    <section aria-label="Changed lines">
      <p class="hint">
        {marked('+')} added, {marked('-')} removed.
      </p>
      <pre class="schema-diff">
        {lines.slice(0, shown).map((line, at) => (
          <Line key={at} line={line} />
        ))}
      </pre>
      <MoreLines left={lines.length - shown} onClick={() => setShown(shown + LINES_PER_STEP)} />
    </section>
  );
}

interface DifferencesProps {
  name: string;
  /** The number of the version to compare `newer` with. */
  from: string;
  newer: SchemaDefinition;
}

export function Differences({ name, from, newer }: DifferencesProps): VNode {
  const state = useDefinition(name, from);
  return <Loaded state={state}>{(older) => <Diff older={older} newer={newer} />}</Loaded>;
}
