// One queue: its figures and problems, messages, and settings.

import { Fragment, type VNode } from 'preact';
import { useRef, useState } from 'preact/hooks';
import { useApi } from '../../api';
import { GraceNotice } from '../../components/grace';
import { Owner } from '../../components/owner';
import { Contents, Loaded, Page, Tabs } from '../../components/page';
import { Problems } from '../../components/problems';
import { Figures } from '../../components/text';
import { age, bytes, count, rate } from '../../format';
import type { Queue } from '../../generated/responses';
import { useQuery } from '../../router';
import { useSession } from '../../session';
import { QueueActions, Settings } from './actions';
import { Messages } from './messages';
import { length } from './model';
import { Overview } from './overview';
import { ActiveRedrive } from './redrives';
import './queue.css';

function usage(used: string, limit: string): VNode {
  return (
    <>
      {used} <small class="queue-limit muted">of {limit}</small>
    </>
  );
}

/** Returns the usage of each limit that the queue has, counted as the limit counts it. */
function limits({ stats, length_max = null, bytes_max = null }: Queue): [string, VNode | string][] {
  const all: [string, VNode | string][] = [];
  if (length_max !== null) {
    all.push(['Length', usage(count(stats?.counted_messages), count(length_max))]);
  }
  if (bytes_max === null) all.push(['Stored', bytes(stats?.bytes)]);
  else all.push(['Size', usage(bytes(stats?.counted_bytes), bytes(bytes_max))]);
  return all;
}

function QueueFigures({ queue }: { queue: Queue }): VNode {
  const { stats, flow } = queue;
  const ifAny = (label: string, messages?: number): [string, string][] =>
    messages ? [[label, count(messages)]] : [];
  return (
    <Figures
      figures={[
        ['Available', count(stats?.available)],
        ['Leased', count(stats?.leased)],
        ['Scheduled', count(stats?.scheduled)],
        ...ifAny('Moving', stats?.moving),
        ...ifAny('Held', stats?.held),
        ...ifAny('Kept', stats?.kept),
        ['Oldest', age(stats?.oldest_s)],
        ['Consumers', count(stats?.consumers)],
        ['In/s', rate(flow?.records_in)],
        ['Out/s', rate(flow?.records_out)],
        ...limits(queue),
      ]}
    />
  );
}

type Tab = [string, () => VNode];

function QueueTabs({ queue, revision }: { queue: Queue; revision: number }): VNode {
  const { session } = useSession();
  const { is_dead_letter, stats } = queue;
  // Decided once, so that the page does not switch tabs when the last dead letter is gone.
  const [hasDeadLetters] = useState(
    is_dead_letter && queue.can.browse && !!stats && length(stats) > 0,
  );
  const overview: Tab = ['Overview', () => <Overview queue={queue} />];
  const settings: Tab = ['Settings', () => <Settings queue={queue} />];
  const messages: Tab = [
    is_dead_letter ? 'Dead letters' : 'Messages',
    () =>
      queue.can.browse ? (
        <Contents>
          <Messages queue={queue} revision={revision} />
        </Contents>
      ) : (
        <p class="empty">Viewing messages requires permission to read or browse this queue.</p>
      ),
  ];
  return hasDeadLetters && !session?.read_refusal ? (
    <Tabs tabs={{ messages, overview, settings }} />
  ) : (
    <Tabs tabs={{ overview, messages, settings }} />
  );
}

export function QueuePage(): VNode {
  const { name = '' } = useQuery();
  const state = useApi<Queue>('queue', { name });
  // Counts the changes after which the messages must be read again.
  const [revision, setRevision] = useState(0);
  const onChange = (): void => setRevision((old) => old + 1);
  // A new queue of the same name must not inherit lists, selections and previews.
  const created = useRef<number | undefined>(undefined);
  created.current = state.data?.stats?.created_ms ?? created.current;
  return (
    <Page
      title={name}
      kind={state.data?.is_dead_letter ? 'Dead-letter queue' : 'Queue'}
      actions={state.data && <QueueActions queue={state.data} onChange={onChange} />}
    >
      <Loaded state={state}>
        {(queue) => (
          <Fragment key={created.current}>
            <Owner owner={queue.owner} />
            <Problems problems={queue.problems} />
            <GraceNotice grace={queue.grace} />
            <QueueFigures queue={queue} />
            <ActiveRedrive queue={queue} />
            <QueueTabs queue={queue} revision={revision} />
          </Fragment>
        )}
      </Loaded>
    </Page>
  );
}
