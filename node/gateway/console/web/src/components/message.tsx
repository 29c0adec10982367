// Keys, values and headers of messages. The node sends bounded previews: see `content.rs`.

import type { VNode } from 'preact';
import { useMemo } from 'preact/hooks';
import { bytes, time } from '../format';
import type { Content, Header } from '../generated/responses';
import { hexDump, indentJson, spacedHex, visible } from './content';
import { Prose } from './text';
import './message.css';

const FORMATS = { text: 'Text', json: 'JSON', decoded: 'Decoded with its schema', hex: 'Binary' };

function plainText({ format, text, is_truncated }: Content): string {
  return (format === 'hex' ? spacedHex(text) : visible(text)) + (is_truncated ? '…' : '');
}

/** One line for a table. Null is a tombstone, unless `absent` gives another text. */
export function Preview({
  content,
  absent = 'tombstone',
}: {
  content: Content | null;
  absent?: string;
}): VNode {
  if (!content?.bytes) return <span class="muted">{content ? 'empty' : absent}</span>;
  return (
    <>
      {content.format === 'hex' && <span class="muted">binary </span>}
      <bdi class="message-preview">{plainText(content)}</bdi>
    </>
  );
}

interface ContentViewProps {
  /** Null is a tombstone. */
  content: Content | null;
  /** The URL of all bytes, such as `href('/api/topic/download', params)`. */
  download?: string;
  /** The name of the downloaded file. */
  fileName?: string;
  /** The accessible name, unique on the page. */
  label?: string;
}

/** A key or value in full, as far as the node has sent it. */
export function ContentView(props: ContentViewProps): VNode {
  const { content, download, fileName = 'message', label = 'Content' } = props;
  const { format, text = '' } = content ?? {};
  const shown = useMemo(() => {
    if (format === 'hex') return hexDump(text);
    return visible(format === 'text' ? text : indentJson(text));
  }, [format, text]);
  if (!content) return <p class="empty">Tombstone: the value is null.</p>;
  if (content.bytes === 0 && !text) return <p class="empty">Empty (0 bytes).</p>;
  return (
    <>
      <div class="toolbar">
        <p class="hint">
          {FORMATS[content.format]}, {bytes(content.bytes)}.
          {content.is_truncated && ' Only the beginning is shown.'}
        </p>
        {download && (
          <a class="message-download" href={download} download={fileName}>
            Download
          </a>
        )}
      </div>
      {content.problem && (
        <p class="caution">
          Not decoded: <Prose text={visible(content.problem)} />
        </p>
      )}
      <section class="message-text" aria-label={label} tabIndex={0}>
        <pre>{content.is_truncated ? `${shown}…` : shown}</pre>
      </section>
    </>
  );
}

/** Explains the value of a reserved header that is not readable by itself. */
function meaning(name: string, { text }: Content): string | undefined {
  if (name === 'kontiki.amqp.types') return 'types of the AMQP headers';
  if (!/^\d+$/.test(text)) return undefined;
  if (name === 'kontiki.amqp.timestamp') return time(Number(text) * 1_000);
  return /^kontiki\..*-at$/.test(name) ? time(Number(text)) : undefined;
}

function HeaderValue({ header: { name, value } }: { header: Header }): VNode {
  if (!value?.bytes) return <span class="muted">{value ? 'empty' : 'null'}</span>;
  const note = meaning(name, value) ?? (value.format === 'hex' ? 'binary' : undefined);
  return (
    <>
      <bdi class="message-header">{plainText(value)}</bdi>
      {note && <span class="muted"> ({note})</span>}
    </>
  );
}

export function Headers({ headers }: { headers: Header[] }): VNode {
  if (headers.length === 0) return <p class="hint">No headers.</p>;
  return (
    <dl class="facts">
      {headers.map((header) => (
        <>
          <dt>
            <bdi>{visible(header.name)}</bdi>
          </dt>
          <dd>
            <HeaderValue header={header} />
          </dd>
        </>
      ))}
    </dl>
  );
}
