import type { VNode } from 'preact';
import { Page } from '../../components/page';

export function TransactionsPage(): VNode {
  return <Page title="Transactions">{null}</Page>;
}
