import type { VNode } from 'preact';
import { Page } from '../../components/page';

export function GroupPage(): VNode {
  return <Page title="Group">{null}</Page>;
}
