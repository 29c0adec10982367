// Small pieces of text: names, badges and lists of facts.

import { type ComponentChildren, Fragment, type VNode } from 'preact';
import type { Note } from '../generated/responses';
import { href } from '../router';
import { visibleName } from './content';

export function Badges({ notes }: { notes: Note[] }): VNode {
  return (
    <>
      {notes.map(({ level, text }) => (
        <span key={text} class={`note ${level}`}>
          {text}
        </span>
      ))}
    </>
  );
}

/** A name that a user chose. With `page`, it links to `PAGE?name=NAME`. */
export function Name({ name, page }: { name: string; page?: string }): VNode {
  const text = <bdi class="name">{visibleName(name)}</bdi>;
  return page ? <a href={href(page, { name })}>{text}</a> : text;
}

/** A message from the node. Text between backticks is shown as code. */
export function Prose({ text }: { text: string }): VNode {
  const parts = text.split('`');
  return <>{parts.map((part, at) => (at % 2 === 1 ? <code key={part}>{part}</code> : part))}</>;
}

/** Labelled values. Entries whose value is undefined are left out. */
export function Facts({ facts }: { facts: [string, ComponentChildren][] }): VNode {
  return (
    <dl class="facts">
      {facts.map(
        ([label, value]) =>
          value !== undefined && (
            <Fragment key={label}>
              <dt>{label}</dt>
              <dd>{value}</dd>
            </Fragment>
          ),
      )}
    </dl>
  );
}

/** The most important figures of a page, as a row of tiles. */
export function Figures({ figures }: { figures: [string, ComponentChildren][] }): VNode {
  return (
    <dl class="figures">
      {figures.map(([label, value]) => (
        <div key={label}>
          <dt>{label}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

export function ErrorText({ error }: { error?: Error }): VNode | null {
  return error ? (
    <p class="error" role="alert">
      <Prose text={error.message} />
    </p>
  ) : null;
}

/** Warns that figures are missing because nodes did not respond. */
export function Unresponsive({ nodes = [] }: { nodes?: number[] }): VNode | null {
  return nodes.length > 0 ? (
    <p class="caution">This page is incomplete: no response from node {nodes.join(', ')}.</p>
  ) : null;
}
