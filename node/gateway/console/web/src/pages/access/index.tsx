import type { VNode } from 'preact';
import { Page } from '../../components/page';

export function AccessPage(): VNode {
  return <Page title="Access">{null}</Page>;
}
