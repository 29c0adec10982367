import type { VNode } from 'preact';
import { Page } from '../../components/page';

export function TopicPage(): VNode {
  return <Page title="Topic">{null}</Page>;
}
