// The columns of a list of messages.

import { Preview } from '../../components/message';
import type { Column } from '../../components/table';
import { Name } from '../../components/text';
import { count, time, UNKNOWN } from '../../format';
import type { Message } from '../../generated/responses';
import { hrefWith } from '../../router';
import { reasonText, stateText } from './model';

const SENT: Column<Message> = { title: 'Stored', cell: (message) => time(message.sent_ms) };

const DELIVERY: Column<Message>[] = [
  { title: 'State', cell: stateText },
  { title: 'Deliveries', isNumber: true, cell: (message) => count(message.deliveries) },
];

const FAILURE: Column<Message>[] = [
  { title: 'Reason', cell: ({ reason }) => (reason ? reasonText(reason) : UNKNOWN) },
  { title: 'Origin', cell: ({ origin }) => (origin ? <Name name={origin} /> : UNKNOWN) },
  {
    title: 'Error',
    cell: ({ error }) => (error ? <bdi class="queue-error">{error}</bdi> : UNKNOWN),
  },
];

const KEY: Column<Message> = {
  title: 'Key',
  cell: (message) => <Preview content={message.key} absent={UNKNOWN} />,
};

const BODY: Column<Message> = { title: 'Body', cell: (it) => <Preview content={it.body} /> };

export const ID: Column<Message> = {
  title: 'Message',
  cell: ({ id }) => <a href={hrefWith({ tab: 'messages', id })}>{id}</a>,
};

/** Returns the columns after `ID` that have something to show for these messages. */
export function columnsFor(messages: Message[]): Column<Message>[] {
  const hasFailures = messages.some((message) => message.reason);
  const isUntouched = messages.every((it) => it.state === 'available' && it.deliveries === 0);
  return [
    SENT,
    ...(hasFailures && isUntouched ? [] : DELIVERY),
    ...(hasFailures ? FAILURE : []),
    ...(messages.some((message) => message.key) ? [KEY] : []),
    BODY,
  ];
}
