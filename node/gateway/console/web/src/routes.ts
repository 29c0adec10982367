// The console's pages. `src/assets.rs` lists the same paths.

import type { FunctionComponent } from 'preact';
import { AccessPage } from './pages/access';
import { ConnectionsPage } from './pages/connections';
import { EventsPage } from './pages/events';
import { ExchangePage } from './pages/exchange';
import { ExchangesPage } from './pages/exchanges';
import { GroupPage } from './pages/group';
import { GroupsPage } from './pages/groups';
import { HistoryPage } from './pages/history';
import { MessagesPage } from './pages/messages';
import { OverviewPage } from './pages/overview';
import { QueuePage } from './pages/queue';
import { QueuesPage } from './pages/queues';
import { SchemaPage } from './pages/schema';
import { SchemasPage } from './pages/schemas';
import { ShardsPage } from './pages/shards';
import { StreamPage } from './pages/stream';
import { SubscriptionsPage } from './pages/subscriptions';
import { TopicPage } from './pages/topic';
import { TopicsPage } from './pages/topics';
import { TransactionsPage } from './pages/transactions';

/** The pages by path. `parent` is the entry of the navigation that a page belongs to. */
export const PAGES: Record<string, { Component: FunctionComponent; parent?: string }> = {
  '/': { Component: OverviewPage },
  '/queues': { Component: QueuesPage },
  '/queue': { Component: QueuePage, parent: '/queues' },
  '/topics': { Component: TopicsPage },
  '/topic': { Component: TopicPage, parent: '/topics' },
  '/groups': { Component: GroupsPage },
  '/group': { Component: GroupPage, parent: '/groups' },
  '/subscriptions': { Component: SubscriptionsPage },
  '/exchanges': { Component: ExchangesPage },
  '/exchange': { Component: ExchangePage, parent: '/exchanges' },
  '/messages': { Component: MessagesPage },
  '/events': { Component: EventsPage },
  '/stream': { Component: StreamPage, parent: '/events' },
  '/schemas': { Component: SchemasPage },
  '/schema': { Component: SchemaPage, parent: '/schemas' },
  '/transactions': { Component: TransactionsPage },
  '/connections': { Component: ConnectionsPage },
  '/access': { Component: AccessPage },
  '/history': { Component: HistoryPage },
  '/shards': { Component: ShardsPage },
};

/** The pages that also work on a standby and during a restore. */
export const CLUSTER_PAGES = ['/', '/history', '/connections', '/access', '/shards'];

/** The groups of links in the navigation. */
export const NAVIGATION: [path: string, title: string][][] = [
  [
    ['/', 'Overview'],
    ['/history', 'History'],
    ['/messages', 'Find a message'],
  ],
  [
    ['/queues', 'Queues'],
    ['/exchanges', 'Exchanges'],
    ['/topics', 'Topics'],
    ['/groups', 'Groups'],
    ['/subscriptions', 'Subscriptions'],
  ],
  [
    ['/events', 'Events'],
    ['/schemas', 'Schemas'],
    ['/transactions', 'Transactions'],
  ],
  [
    ['/connections', 'Connections'],
    ['/access', 'Access'],
    ['/shards', 'Shards'],
  ],
];
