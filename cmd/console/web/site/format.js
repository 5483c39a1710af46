// Figures, times and bytes as people read them. Times are UTC, as on the command line, unless local time is chosen.

export const NONE = '–';

const whole = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });
const rough = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 });
const short = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 });

export const count = (n) => (n == null ? NONE : whole.format(n));
export const compact = (n) => (n == null ? NONE : short.format(n));
export const plural = (n, thing) => `${count(n)} ${thing}${n === 1 ? '' : 's'}`;
export const sum = (list, of) => list.reduce((total, one) => total + of(one), 0);

export function bytes(n) {
  if (n == null) return NONE;
  const step = Math.min(5, Math.floor(Math.log10(Math.max(n * 1.0005, 1)) / 3));
  return `${(step ? rough : whole).format(n / 1000 ** step)} ${['B', 'kB', 'MB', 'GB', 'TB', 'PB'][step]}`;
}

export const speed = (n) => (n == null ? NONE : `${bytes(n)}/s`);

const DAY = 86400;
const YEAR = 365 * DAY;

export function span(seconds) {
  if (seconds == null) return NONE;
  if (seconds > 0 && seconds < 0.9995) return `${+(seconds * 1000).toFixed(seconds < 0.01 ? 1 : 0)} ms`;
  const [unit, name] = [[YEAR, 'years'], [DAY, 'days'], [3600, 'h'], [60, 'min']].find(([u]) => seconds >= 2 * u) ?? [1, 's'];
  return `${+(seconds / unit).toFixed(seconds < 10 ? 1 : 0)} ${name}`;
}

export const lasts = (seconds) => (seconds >= YEAR ? '1 year+' : span(seconds));
export const ago = (ms, now) => `${span(Math.max(0, Math.round((now - ms) / 1000)))} ago`;

/** A record may carry any number for its time. */
export const iso = (ms) => new Date(ms).toJSON() ?? String(ms);

export const isLocal = () => localStorage.zone === 'local';
export const zoneName = () => (isLocal() ? 'local time' : 'UTC');

/** What the clock of the chosen zone shows at a time, as 2001-02-03T04:05:06.789. */
export const wallClock = (ms) => iso(isLocal() ? ms - 60_000 * (new Date(ms).getTimezoneOffset() || 0) : ms).replace('Z', '');
export const fromWallClock = (shown) => Date.parse(isLocal() ? shown : `${shown}Z`);
export const moment = (ms) => (ms == null || ms < 0 ? NONE : wallClock(ms).replace('T', ' ').replace(/\.\d+$/, ''));

export const fromBase64 = (text) => Uint8Array.from(atob(text), (c) => c.charCodeAt(0));
export const toBase64 = (text) => btoa(Array.from(new TextEncoder().encode(text), (b) => String.fromCharCode(b)).join(''));

/** Decodes UTF-8. What is invisible, or turns the text around, is spelled out. */
export const text = (raw) =>
  new TextDecoder().decode(raw).replace(/[^\P{Cc}\n\t]|\p{Bidi_Control}/gu, (c) => `\\u${c.charCodeAt(0).toString(16).padStart(4, '0')}`);

export const isText = (raw) => !/[\0-\x08\ufffd]/.test(new TextDecoder().decode(raw.subarray(0, 256), { stream: true }));
export const hex = (raw) => Array.from(raw, (b) => b.toString(16).padStart(2, '0')).join(' ');

export function hexDump(raw) {
  const lines = [];
  for (let at = 0; at < raw.length; at += 16) {
    const row = raw.subarray(at, at + 16);
    lines.push(`${at.toString(16).padStart(6, '0')}  ${hex(row).padEnd(47)}  ${String.fromCharCode(...row).replace(/[^ -~]/g, '·')}`);
  }
  return lines.join('\n');
}

const MAX_TOKENS = 20_000;
const MAX_INDENT = 24;

/**
 * Indents JSON as pairs of kind and text; null if it is none, or too much. It goes by
 * tokens, since parsing would round long numbers and drop keys that come twice.
 */
export function jsonTokens(source) {
  try {
    JSON.parse(source);
  } catch {
    return null;
  }
  const tokens = source.match(/"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:]+/g);
  if (tokens.length > MAX_TOKENS) return null;
  let depth = 0;
  const line = (step) => '\n' + '  '.repeat(Math.min((depth += step), MAX_INDENT));
  return tokens.map((token, i) => {
    if (token === '{' || token === '[') return ['', token + line(1)];
    if (token === '}' || token === ']') return ['', line(-1) + token];
    if (token === ',') return ['', token + line(0)];
    if (token === ':') return ['', ': '];
    return [tokens[i + 1] === ':' ? '' : token[0] === '"' ? 'string' : 'literal', token];
  });
}

/** Quotes a word for a shell, so that no name can become a command when it is pasted. */
export function quote(word) {
  if (/^[\w@%+=:,./-]+$/.test(word)) return word;
  if (!/[\0-\x1f\x7f]/.test(word)) return `'${word.replaceAll("'", "'\\''")}'`;
  return `$'${word.replace(/[\0-\x1f\x7f'\\]/g, (c) => `\\x${hex([c.charCodeAt(0)])}`)}'`;
}

/** Reads lines of key=value. */
export const pairs = (lines) => lines.split('\n').filter((l) => l.trim()).map((l) => l.match(/([^=]*)=?(.*)/).slice(1).map((s) => s.trim()));

/** The text of some bytes, or null if they are binary. */
export function exactText(base64 = '') {
  const raw = fromBase64(base64);
  try {
    return raw.includes(0) ? null : new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(raw);
  } catch {
    return null;
  }
}
