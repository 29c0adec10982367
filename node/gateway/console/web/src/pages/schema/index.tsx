import type { VNode } from 'preact';
import { Page } from '../../components/page';

export function SchemaPage(): VNode {
  return <Page title="Schema">{null}</Page>;
}
