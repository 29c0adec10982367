// Turns previews of bytes into readable text.

/** Deeper levels are not indented further, so that the text stays proportional to the input. */
const DEPTH_MAX = 20;
const HEX_BYTES_PER_LINE = 16;

/** Control characters, and those that are invisible or change the direction of the text. */
const HIDDEN = /[\p{Cc}\p{Bidi_Control}\u200b\u2028\u2029\ufeff]/gu;
const JSON_TOKEN = /"(?:[^"\\]|\\.?)*"?|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/gs;

const codePoint = (character: string): string =>
  `‹U+${character.charCodeAt(0).toString(16).toUpperCase().padStart(4, '0')}›`;

/** Replaces hidden characters with their code points. Tabs and line ends are kept. */
export function visible(text: string): string {
  return text
    .replaceAll('\r\n', '\n')
    .replace(HIDDEN, (it) => ('\n\t'.includes(it) ? it : codePoint(it)));
}

/** Also replaces tabs and line ends, which look like spaces, and the spaces around a name. */
export function visibleName(name: string): string {
  const start = name.length - name.trimStart().length;
  const end = start + name.trim().length;
  const spaces = (text: string): string => text.replace(/./gs, codePoint);
  const middle = name.slice(start, end).replace(HIDDEN, codePoint);
  return spaces(name.slice(0, start)) + middle + spaces(name.slice(end));
}

/**
 * Returns the name that was typed or pasted, without the spaces around it. It reverses
 * `visibleName`, so a name that has such spaces can be copied from a page.
 */
export const enteredName = (text: string): string =>
  text
    .trim()
    .replace(/‹U\+([0-9A-F]{4})›/g, (_, hex) => String.fromCharCode(Number.parseInt(hex, 16)));

/** Indents JSON, or the beginning of it. Numbers are copied, because parsing would round them. */
export function indentJson(json: string): string {
  let depth = 0;
  const line = (change: number): string => {
    depth = Math.max(depth + change, 0);
    return `\n${'  '.repeat(Math.min(depth, DEPTH_MAX))}`;
  };
  const tokens = (json.match(JSON_TOKEN) ?? []).map((token) => {
    if (token === '{' || token === '[') return token + line(1);
    if (token === '}' || token === ']') return line(-1) + token;
    if (token === ',') return token + line(0);
    return token === ':' ? ': ' : token;
  });
  return tokens.join('');
}

const pairs = (hex: string): string[] => hex.match(/../g) ?? [];

export const spacedHex = (hex: string): string => pairs(hex).join(' ');

/** Formats hexadecimal digits as lines with a position, the bytes and their ASCII characters. */
export function hexDump(hex: string): string {
  const all = pairs(hex);
  const lines = [];
  for (let at = 0; at < all.length; at += HEX_BYTES_PER_LINE) {
    const some = all.slice(at, at + HEX_BYTES_PER_LINE);
    const codes = some.map((pair) => Number.parseInt(pair, 16));
    const ascii = codes.map((code) => (code > 31 && code < 127 ? String.fromCharCode(code) : '.'));
    const digits = some.join(' ').padEnd(3 * HEX_BYTES_PER_LINE);
    lines.push(`${at.toString(16).padStart(4, '0')}  ${digits} ${ascii.join('')}`);
  }
  return lines.join('\n');
}
