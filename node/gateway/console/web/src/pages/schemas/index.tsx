import type { VNode } from 'preact';
import { Page } from '../../components/page';

export function SchemasPage(): VNode {
  return <Page title="Schemas">{null}</Page>;
}
