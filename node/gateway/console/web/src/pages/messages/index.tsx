// Finds a message, record or event by its id, and shows what happened to it.

import type { VNode } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { useApi } from '../../api';
import { Field, valuesOf } from '../../components/action';
import { Contents, Loaded, Page, Section } from '../../components/page';
import { Facts, Prose } from '../../components/text';
import type { Report } from '../../generated/responses';
import { href, navigate, useQuery } from '../../router';
import { Outcome } from './outcome';
import { RecordSection, recordId } from './record';
import { Timeline } from './timeline';
import './messages.css';

const ID_FORMS = [
  ["A queue's own id", 'Such as `2-1f`. Works in every queue.'],
  [
    "A sender's id",
    'An SQS or SNS MessageId, an AMQP message-id, a header `message-id` or a deduplication id. ' +
      'The queue needs the setting `track_ms`.',
  ],
  ['A record', '`TOPIC/PARTITION/OFFSET`, or its header `message-id` together with the topic.'],
  ['An event', '`STORE@POSITION`, or its id together with the store or stream.'],
];

function IdForms(): VNode {
  return (
    <Section title="Ids that you can search for">
      <Facts facts={ID_FORMS.map(([label, text]) => [label, <Prose key={label} text={text} />])} />
    </Section>
  );
}

function NotFound(): VNode {
  return (
    <Section title="Not found">
      <p>The search found nothing with this id. Possible reasons:</p>
      <ul>
        <li>
          It is a sender's id, and the queue had no <code>track_ms</code> when it stored the
          message.
        </li>
        <li>
          The message left its queue longer ago than <code>track_ms</code>.
        </li>
        <li>It belongs to a record or event. Enter its topic or stream too.</li>
        <li>The message was unroutable, or you may not read its queue or topic.</li>
        <li>The id is misspelled. Ids are case-sensitive.</li>
      </ul>
    </Section>
  );
}

function Result(): VNode {
  const { id, topic, stream } = useQuery();
  // A search asks every shard, so it is not polled.
  const state = useApi<Report>('messages', { id, topic, stream }, { intervalMs: 0 });
  return (
    <Loaded state={state}>
      {({ messages, records, warnings }) => (
        <>
          {messages.length > 0 && <Outcome messages={messages} />}
          {warnings.map((warning) => (
            <p key={warning} class="caution">
              <Prose text={warning} />
            </p>
          ))}
          {messages.length + records.length === 0 && <NotFound />}
          {records.map((record) => (
            <RecordSection key={recordId(record)} record={record} />
          ))}
          {messages.length > 0 && (
            <Section title="History">
              <Timeline messages={messages} />
            </Section>
          )}
        </>
      )}
    </Loaded>
  );
}

export function MessagesPage(): VNode {
  const { id = '', topic = '', stream = '' } = useQuery();
  const [searches, setSearches] = useState(0);
  const form = useRef<HTMLFormElement>(null);
  // The fields follow the URL, also after a link or the back button has changed it.
  useEffect(() => form.current?.reset(), [id, topic, stream]);
  const submit = (event: Event): void => {
    event.preventDefault();
    const url = href('/messages', valuesOf(event.currentTarget as HTMLFormElement));
    if (url === href('/messages', { id, topic, stream })) setSearches(searches + 1);
    else navigate(url);
  };
  return (
    <Page title="Find a message">
      <Contents>
        <form ref={form} class="toolbar" onSubmit={submit}>
          <Field label="Id">
            <input name="id" type="search" required defaultValue={id} autocomplete="off" />
          </Field>
          <Field label="Topic or store (optional)">
            <input name="topic" defaultValue={topic} autocomplete="off" />
          </Field>
          <Field label="Stream (optional)">
            <input name="stream" defaultValue={stream} autocomplete="off" />
          </Field>
          <button type="submit" class="primary">
            Find
          </button>
        </form>
        <div aria-live="polite">{id ? <Result key={searches} /> : <IdForms />}</div>
      </Contents>
    </Page>
  );
}
