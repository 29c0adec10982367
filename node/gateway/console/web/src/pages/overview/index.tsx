import type { VNode } from 'preact';
import { Page } from '../../components/page';

export function OverviewPage(): VNode {
  return <Page title="Overview">{null}</Page>;
}
