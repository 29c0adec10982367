// Queues, groups and subscriptions that need attention, each with a next step.

import type { VNode } from 'preact';
import { Section } from '../../components/page';
import { Name, Prose } from '../../components/text';
import { count, plural } from '../../format';
import { href } from '../../router';
import { subscriptionHref } from '../subscriptions';

interface Description {
  title: string;
  advice: string;
  /** The unit of the objects' counts. */
  noun: string;
  link: (name: string) => string;
  /** The list that shows further objects. */
  list: string;
}

const QUEUE = { link: (name: string) => href('/queue', { name }), list: '/queues?sort=-available' };
const GROUP = {
  noun: 'unread record',
  link: (name: string) => href('/group', { name, sort: '-lag' }),
  list: '/groups?sort=-lag',
};

const KINDS = {
  dead_letters: {
    ...QUEUE,
    title: 'Dead letters',
    advice: 'Open a queue to see why they failed. Fix the cause, then redrive or delete them.',
    noun: 'message',
  },
  stuck: {
    ...QUEUE,
    title: 'Stuck dead letters',
    advice:
      'They cannot leave these queues. Create the dead-letter queue or exchange, make room in ' +
      'it, or correct the setting that names it.',
    noun: 'message',
    list: '/queues?sort=-moving',
  },
  no_consumer: {
    ...QUEUE,
    title: 'Queues without a consumer',
    advice: 'Start a consumer, or purge the queue if its messages are obsolete.',
    noun: 'waiting message',
  },
  breaker: {
    ...QUEUE,
    title: 'Open circuit breakers',
    advice:
      'Delivery is paused because too many attempts failed. Fix the consumers; it resumes when ' +
      'a trial delivery succeeds.',
    noun: 'waiting message',
  },
  group_stopped: {
    ...GROUP,
    title: 'Groups without a consumer',
    advice: 'Start their consumers, or delete groups that are no longer used.',
  },
  group_behind: {
    ...GROUP,
    title: 'Groups that are behind',
    advice: 'Open a group to see which partitions and members are slow.',
  },
  subscription: {
    title: 'Subscriptions that are behind',
    advice: 'Start or check their consumers, or remove one with `kontiki subscription delete`.',
    noun: 'unread record',
    link: subscriptionHref,
    list: '/subscriptions?sort=-behind',
  },
} satisfies Record<string, Description>;

export interface Finding {
  kind: keyof typeof KINDS;
  objects: { name: string; count: number }[];
  more: number;
}

/** Returns the names that the findings link to on the page `path`. */
export function linkedNames(findings: Finding[], path: string): Set<string> {
  const matching = findings.filter(({ kind }) => KINDS[kind].link('').split('?')[0] === path);
  return new Set(matching.flatMap(({ objects }) => objects.map(({ name }) => name)));
}

function Card({ finding: { kind, objects, more } }: { finding: Finding }): VNode {
  const { title, advice, noun, link, list } = KINDS[kind];
  return (
    <li class="warning">
      <h3>{title}</h3>
      <ul>
        {objects.map((object) => (
          <li key={object.name}>
            <a href={link(object.name)}>
              <Name name={object.name} />
            </a>{' '}
            <span>{plural(object.count, noun)}</span>
          </li>
        ))}
        {more > 0 && (
          <li>
            <a href={list}>and {count(more)} more</a>
          </li>
        )}
      </ul>
      <p class="muted">
        <Prose text={advice} />
      </p>
    </li>
  );
}

export function Attention({ findings }: { findings: Finding[] }): VNode | null {
  if (findings.length === 0) return null;
  return (
    <Section title="Needs attention">
      <ul class="overview-problems overview-findings">
        {findings.map((finding) => (
          <Card key={finding.kind} finding={finding} />
        ))}
      </ul>
    </Section>
  );
}
