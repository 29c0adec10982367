import type { VNode } from 'preact';
import { Page } from '../../components/page';

export function QueuePage(): VNode {
  return <Page title="Queue">{null}</Page>;
}
