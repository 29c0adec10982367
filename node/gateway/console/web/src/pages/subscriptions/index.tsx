import type { VNode } from 'preact';
import { Page } from '../../components/page';

export function SubscriptionsPage(): VNode {
  return <Page title="Subscriptions">{null}</Page>;
}
