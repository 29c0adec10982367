import type { VNode } from 'preact';
import { Page } from '../../components/page';

export function TopicsPage(): VNode {
  return <Page title="Topics">{null}</Page>;
}
