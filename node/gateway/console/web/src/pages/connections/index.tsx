import type { VNode } from 'preact';
import { Page } from '../../components/page';

export function ConnectionsPage(): VNode {
  return <Page title="Connections">{null}</Page>;
}
