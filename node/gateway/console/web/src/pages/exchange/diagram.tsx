// Draws exchanges, bindings and the path of a message.

import type { VNode } from 'preact';
import type { Graph, Path } from '../../generated/responses';
import { href } from '../../router';
import { baseKind, findExchange, linksOf, stepId, targetId } from './graph';
import { type Arrow, type Box, CURVE_WIDTH, LINE_HEIGHT, layOut } from './layout';

function ArrowShape({ arrow, x }: { arrow: Arrow; x: number }): VNode {
  const { link, from, lines, y } = arrow;
  const [startX, startY] = [from.x + from.width, from.y + from.height / 2];
  const [middle, end] = [startX + CURVE_WIDTH / 2, startX + CURVE_WIDTH];
  const classes = ['exchange-arrow', link.isTaken && 'taken', link.is_alternate && 'alternate'];
  return (
    <g class={classes.filter(Boolean).join(' ')}>
      {link.labels.length > 0 && <title>{link.labels.join('\n')}</title>}
      <path d={`M${startX} ${startY} C${middle} ${startY} ${middle} ${y} ${end} ${y} H${x - 6}`} />
      <polygon points={`${x},${y} ${x - 8},${y - 4} ${x - 8},${y + 4}`} />
      {lines.map((line, at) => (
        <text key={at} x={end + 2} y={y - 5 - (lines.length - 1 - at) * LINE_HEIGHT}>
          {line}
        </text>
      ))}
    </g>
  );
}

interface BoxProps {
  box: Box;
  graph: Graph;
  isCurrent: boolean;
  isReached: boolean;
}

function BoxShape({ box, graph, isCurrent, isReached }: BoxProps): VNode {
  const { target, text, x, y, width, height, isRepeat } = box;
  const exchange = target.kind === 'exchange' ? findExchange(graph, target.name) : undefined;
  const kind = exchange ? `${baseKind(exchange)} exchange` : target.kind;
  const caption = isRepeat ? `${target.kind}, repeated` : kind;
  const classes = [
    'exchange-box',
    isCurrent && 'current',
    isReached && 'taken',
    isRepeat && 'repeat',
  ];
  return (
    <g>
      <title>{target.name}</title>
      <a
        class={classes.filter(Boolean).join(' ')}
        href={href(`/${target.kind}`, { name: target.name })}
      >
        <rect x={x} y={y} width={width} height={height} rx={target.kind === 'exchange' ? 16 : 3} />
        <text x={x + width / 2} y={y + height / 2 - 2}>
          {text}{' '}
        </text>
        <text class="caption" x={x + width / 2} y={y + height / 2 + 14}>
          {isReached ? `✓ ${caption}` : caption}
        </text>
      </a>
    </g>
  );
}

export function Diagram({ name, graph, path }: { name: string; graph: Graph; path?: Path }): VNode {
  const { boxes, width, height } = layOut(name, linksOf(graph, path));
  const arrows = boxes.flatMap((box) => box.arrows.map((arrow) => ({ arrow, x: box.x })));
  // Links overlap where they leave an exchange, so the path is drawn last.
  arrows.sort((one, other) => Number(one.arrow.link.isTaken) - Number(other.arrow.link.isTaken));
  return (
    <section class="exchange-diagram" aria-label="Diagram" tabIndex={0}>
      {/* biome-ignore lint/a11y/noSvgWithoutTitle: the region around it has the name. */}
      <svg width={width} height={height}>
        {arrows.map(({ arrow, x }) => (
          <ArrowShape key={stepId(arrow.link)} arrow={arrow} x={x} />
        ))}
        {boxes.map((box) => {
          const { target, isRepeat } = box;
          const isCurrent = target.kind === 'exchange' && target.name === name && !isRepeat;
          const isReached = box.arrows.some(({ link }) => link.isTaken);
          const key = `${box.x} ${targetId(target)}`;
          return <BoxShape key={key} {...{ box, graph, isCurrent, isReached }} />;
        })}
      </svg>
    </section>
  );
}
