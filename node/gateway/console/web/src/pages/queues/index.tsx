import type { VNode } from 'preact';
import { Page } from '../../components/page';

export function QueuesPage(): VNode {
  return <Page title="Queues">{null}</Page>;
}
