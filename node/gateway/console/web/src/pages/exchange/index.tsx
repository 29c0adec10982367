import type { VNode } from 'preact';
import { Page } from '../../components/page';

export function ExchangePage(): VNode {
  return <Page title="Exchange">{null}</Page>;
}
