import type { VNode } from 'preact';
import { Page } from '../../components/page';

export function ExchangesPage(): VNode {
  return <Page title="Exchanges">{null}</Page>;
}
