// The text and the references of one version.

import type { VNode } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { type Loading, useApi } from '../../api';
import { indentJson, visible } from '../../components/content';
import { Name } from '../../components/text';
import { count } from '../../format';
import type { SchemaDefinition } from '../../generated/responses';
import { href } from '../../router';

/** Browsers take seconds to lay out the largest schemas. */
export const LINES_PER_STEP = 2_000;

/** Loads a version once, because it never changes. */
export function useDefinition(name: string, version: string): Loading<SchemaDefinition> {
  return useApi<SchemaDefinition>('schema/version', { name, version }, { intervalMs: 0 });
}

/** Returns the schema with its metadata and rules. Only white space differs from what is stored. */
export function readableText({ format, text, metadata, rule_set }: SchemaDefinition): string {
  const parts = [
    format === 'Protobuf' ? text.trimEnd() : indentJson(text),
    metadata && `Metadata: ${indentJson(metadata)}`,
    rule_set && `Rules: ${indentJson(rule_set)}`,
  ];
  return visible(parts.filter(Boolean).join('\n\n'));
}

export function MoreLines({ left, onClick }: { left: number; onClick: () => void }): VNode | null {
  return left > 0 ? (
    <button type="button" onClick={onClick}>
      Show more ({count(left)} lines left)
    </button>
  ) : null;
}

export function DefinitionView({ definition }: { definition: SchemaDefinition }): VNode {
  const lines = useMemo(() => readableText(definition).split('\n'), [definition]);
  const [shown, setShown] = useState(LINES_PER_STEP);
  return (
    <>
      {definition.references.length > 0 && (
        <ul aria-label="References">
          {definition.references.map(({ name, subject, version }) => (
            <li key={name}>
              <Name name={name} /> refers to{' '}
              <a href={href('/schema', { name: subject, version })}>
                <Name name={subject} />, version {version}
              </a>
            </li>
          ))}
        </ul>
      )}
      <section aria-label="Schema text">
        <pre>{lines.slice(0, shown).join('\n')}</pre>
      </section>
      <MoreLines left={lines.length - shown} onClick={() => setShown(shown + LINES_PER_STEP)} />
    </>
  );
}
