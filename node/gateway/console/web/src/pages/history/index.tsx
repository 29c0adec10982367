import type { VNode } from 'preact';
import { Page } from '../../components/page';

export function HistoryPage(): VNode {
  return <Page title="History">{null}</Page>;
}
