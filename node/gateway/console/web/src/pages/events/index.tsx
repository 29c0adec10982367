import type { VNode } from 'preact';
import { Page } from '../../components/page';

export function EventsPage(): VNode {
  return <Page title="Events">{null}</Page>;
}
