// Formats for numbers and times. An unknown value is shown as a dash, never as 0.

export const UNKNOWN = '–';

type Format = (value: number | null | undefined) => string;

const integer = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 });
const dateTime = new Intl.DateTimeFormat('sv', { dateStyle: 'short', timeStyle: 'medium' });

export const TIME_ZONE = dateTime.resolvedOptions().timeZone;

const known =
  (format: (value: number) => string): Format =>
  (value) =>
    value === null || value === undefined ? UNKNOWN : format(value);

export const count: Format = known(integer.format);

export const rate: Format = known((value) => (value < 100 ? short : integer).format(value));

export const bytes: Format = known((value) => {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];
  const power = Math.min(Math.floor(Math.log2(Math.max(value, 1)) / 10), units.length - 1);
  const scaled = value / 1_024 ** power;
  return `${(scaled < 1_000 ? short : integer).format(scaled)} ${units[power]}`;
});

/** Formats seconds. The smaller unit is used below 2 min, 2 h or 2 days, to keep precision. */
export const age: Format = known((seconds) => {
  if (seconds < 120) return `${Math.floor(seconds)} s`;
  if (seconds < 7_200) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 172_800) return `${Math.floor(seconds / 3_600)} h`;
  return `${integer.format(Math.floor(seconds / 86_400))} days`;
});

/** Formats milliseconds since 1970 as `2026-01-31 13:05:09`, in the browser's time zone. */
export const time: Format = known((ms) =>
  // Producers can set timestamps outside the range of `Date`.
  Number.isNaN(new Date(ms).getTime()) ? String(ms) : dateTime.format(ms),
);

/** Returns a count with its noun, such as `1 message` or `2 messages`. */
export const plural = (value: number, noun: string): string =>
  `${count(value)} ${noun}${value === 1 ? '' : 's'}`;
