import type { VNode } from 'preact';
import { Page } from '../../components/page';

export function StreamPage(): VNode {
  return <Page title="Stream">{null}</Page>;
}
