// Rules for everything that is rendered. They are applied here, so that no page can omit them.

import { options, type VNode } from 'preact';
import { visible } from './components/content';
import { BASE } from './router';

/** Attributes that are shown or spoken. Values stay unchanged, because forms send them. */
const LABELS = ['title', 'aria-label', 'placeholder', 'download'];

/** Makes control and direction characters visible, and adds the console's path to links. */
export function installRenderingRules(): void {
  const next = options.vnode;
  options.vnode = (vnode: VNode): void => {
    // The `props` of a text node are its text.
    const node = vnode as { props: unknown };
    if (typeof node.props === 'string') node.props = visible(node.props);
    else if (typeof vnode.type === 'string') {
      const props = node.props as Record<string, unknown>;
      for (const name of LABELS) {
        const text = props[name];
        if (typeof text === 'string') props[name] = visible(text);
      }
      if (typeof props.href === 'string' && props.href.startsWith('/'))
        props.href = BASE + props.href;
    }
    next?.(vnode);
  };
}
