// The broker's findings, each with a next step.

import type { VNode } from 'preact';
import { Section } from '../../components/page';
import { Clients } from '../../components/problems';
import { Name, Prose } from '../../components/text';
import { count, plural } from '../../format';
import type { Finding } from '../../generated/responses';
import { href } from '../../router';
import { subscriptionHref } from '../subscriptions';

/** For each type of object: the unit of its count, its page, and the list of further objects. */
const OBJECTS = {
  queue: {
    noun: 'message',
    link: (name: string) => href('/queue', { name }),
    list: '/queues?sort=-available',
  },
  group: {
    noun: 'unread record',
    link: (name: string) => href('/group', { name, sort: '-lag' }),
    list: '/groups?sort=-lag',
  },
  subscription: {
    noun: 'unread record',
    link: subscriptionHref,
    list: '/subscriptions?sort=-behind',
  },
  topic: {
    noun: 'record',
    link: (name: string) => href('/topic', { name }),
    list: '/topics',
  },
  exchange: {
    noun: 'failure',
    link: (name: string) => href('/exchange', { name }),
    list: '/exchanges',
  },
  transaction: {
    noun: '',
    link: (id: string) => href('/transactions', { id, name: id }),
    list: '/transactions',
  },
};

/** The kinds whose text says no more than their title and count. */
const SELF_EXPLANATORY = ['no_consumer', 'dead_letters', 'group_stopped'];

/** Returns the names that the findings link to on the page `path`. */
export function linkedNames(findings: Finding[], path: string): Set<string> {
  const matching = findings.filter((it) => OBJECTS[it.object].link('').split('?')[0] === path);
  return new Set(matching.flatMap(({ objects }) => objects.map(({ name }) => name)));
}

function Card({ finding }: { finding: Finding }): VNode {
  const { kind, title, advice, objects, more } = finding;
  const { link, ...defaults } = OBJECTS[finding.object];
  const noun = kind === 'no_consumer' ? 'waiting message' : defaults.noun;
  const list = kind === 'stuck' ? '/queues?sort=-moving' : defaults.list;
  return (
    <li class="warning">
      <h3>{title}</h3>
      <ul>
        {objects.map((object) => (
          <li key={object.name}>
            <a href={link(object.name)}>
              <Name name={object.name} />
            </a>{' '}
            {noun && object.count > 0 && <span>{plural(object.count, noun)}</span>}
            {(!SELF_EXPLANATORY.includes(kind) || object.clients.length > 0) && (
              <p>
                <Prose text={object.text} />
                <Clients clients={object.clients} />
              </p>
            )}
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
