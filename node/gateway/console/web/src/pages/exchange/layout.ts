// Lays out the diagram in columns: the sources, the exchange, then one column per step downstream.
//
// Links connect only adjacent columns, so none crosses a box. A destination that an earlier column
// has already is repeated, without its own links. That also ends cycles.

import type { Target } from '../../generated/responses';
import { type Link, targetId } from './graph';

export const LINE_HEIGHT = 14;
/** The width of the curved part of a link. Its labels are on the straight part. */
export const CURVE_WIDTH = 36;
const BOX_WIDTH_MIN = 156;
const BOX_HEIGHT = 46;
const MARGIN = 12;
const NAME_CHARS_MAX = 32;
const NAME_CHAR_WIDTH = 8;
const LABEL_CHARS_MAX = 24;
const LABEL_CHAR_WIDTH = 6.7;
const LINES_MAX = 3;

export interface Box {
  target: Target;
  text: string;
  isRepeat: boolean;
  x: number;
  y: number;
  width: number;
  height: number;
  arrows: Arrow[];
}

/** A link that ends at a box, at the height `y`. */
export interface Arrow {
  link: Link;
  from: Box;
  lines: string[];
  y: number;
}

export interface Layout {
  boxes: Box[];
  width: number;
  height: number;
}

/** Omits the middle, because names often differ only at the end, as in one virtual host. */
function shorten(text: string, length: number): string {
  const characters = [...text];
  if (characters.length > length)
    characters.splice(length / 3, characters.length - length + 1, '…');
  return characters.join('');
}

function linesOf({ labels, is_alternate }: Link): string[] {
  if (is_alternate) return ['if no match'];
  const shown = labels.length > LINES_MAX ? [...labels.slice(0, LINES_MAX - 1), '…'] : labels;
  return shown.map((label) => shorten(label, LABEL_CHARS_MAX));
}

const newBox = (target: Target, isRepeat = false): Box => ({
  target,
  text: shorten(target.name, NAME_CHARS_MAX),
  isRepeat,
  x: 0,
  y: 0,
  width: 0,
  height: 0,
  arrows: [],
});

function connect(from: Box, link: Link, to: Box): void {
  to.arrows.push({ link, from, lines: linesOf(link), y: 0 });
}

function columnsOf(name: string, links: Link[]): Box[][] {
  const root = newBox({ kind: 'exchange', name });
  const seen = new Set([targetId(root.target)]);
  const columns: Box[][] = [];
  for (let column = [root]; column.length > 0; ) {
    columns.push(column);
    const next = new Map<string, Box>();
    for (const from of column.filter((box) => box.target.kind === 'exchange' && !box.isRepeat)) {
      for (const link of links.filter(({ source }) => source === from.target.name)) {
        const id = targetId(link.to);
        const box = next.get(id) ?? newBox(link.to, seen.has(id));
        next.set(id, box);
        seen.add(id);
        connect(from, link, box);
      }
    }
    column = [...next.values()];
  }
  const sources = new Map<string, Box>();
  for (const link of links.filter(({ to }) => targetId(to) === targetId(root.target))) {
    const target: Target = { kind: 'exchange', name: link.source };
    if (seen.has(targetId(target))) continue;
    const box = sources.get(link.source) ?? newBox(target);
    sources.set(link.source, box);
    connect(box, link, root);
  }
  return sources.size > 0 ? [[...sources.values()], ...columns] : columns;
}

/** Places a box at the height `top`, with room for the labels of its arrows. */
function place(box: Box, x: number, top: number, width: number): void {
  let used = 0;
  for (const arrow of box.arrows) {
    used += Math.max(arrow.lines.length * LINE_HEIGHT + 6, used > 0 ? 12 : BOX_HEIGHT / 2);
    arrow.y = top + used;
  }
  Object.assign(box, { x, y: top, width, height: Math.max(BOX_HEIGHT, used + 10) });
}

export function layOut(name: string, links: Link[]): Layout {
  const columns = columnsOf(name, links);
  let x = MARGIN;
  for (const [at, column] of columns.entries()) {
    const lines = column.flatMap((box) => box.arrows.flatMap((arrow) => arrow.lines));
    const longest = Math.max(0, ...lines.map((line) => line.length));
    if (at > 0) x += CURVE_WIDTH + Math.ceil(longest * LABEL_CHAR_WIDTH) + 16;
    const width = Math.max(
      BOX_WIDTH_MIN,
      ...column.map((box) => box.text.length * NAME_CHAR_WIDTH + 20),
    );
    let top = MARGIN;
    for (const box of column) {
      place(box, x, Math.max(top, box.arrows[0]?.from.y ?? 0), width);
      top = box.y + box.height + MARGIN;
    }
    x += width;
  }
  const boxes = columns.flat();
  const bottom = Math.max(...boxes.map((box) => box.y + box.height));
  return { boxes, width: x + MARGIN, height: bottom + MARGIN };
}
