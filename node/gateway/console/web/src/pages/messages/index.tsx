import type { VNode } from 'preact';
import { Page } from '../../components/page';

export function MessagesPage(): VNode {
  return <Page title="Messages">{null}</Page>;
}
