import type { VNode } from 'preact';
import { Page } from '../../components/page';

export function GroupsPage(): VNode {
  return <Page title="Groups">{null}</Page>;
}
