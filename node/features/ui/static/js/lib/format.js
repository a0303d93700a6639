// Formats values for display. All functions return MISSING for a value that the API left out, never zero.

export const MISSING = "–";

const optional = (format) => (value, ...rest) => (value == null ? MISSING : format(value, ...rest));
const pad = (n, width = 2) => String(n).padStart(width, "0");
const rounded = (n) => (Math.abs(n) < 10 ? Number(n.toFixed(1)) : Math.round(n));

export const number = optional((n, digits = 0) => n.toLocaleString("en", { maximumFractionDigits: digits }));
export const compact = optional((n) => n.toLocaleString("en", { notation: "compact", maximumSignificantDigits: 3 }));
export const percent = optional((n) => `${rounded(n)}%`);
export const count = (n, noun) => `${number(n)} ${noun}${n === 1 ? "" : "s"}`;

// A program, parameter or instance keeps its spelling at the start of a sentence.
const NAME = /^(pgctl|pgview|\w+_\w+|[\w-]+-\d+)\b/;
export const sentence = (text) => (NAME.test(text) ? text : text.charAt(0).toUpperCase() + text.slice(1));

/** Uses powers of 1024, with the unit names of pg_size_pretty. */
export const bytes = optional((n) => {
  const units = ["B", "kB", "MB", "GB", "TB", "PB"];
  let unit = 0;
  for (; Math.abs(n) >= 1024 && unit < units.length - 1; unit++) n /= 1024;
  return `${rounded(n)} ${units[unit]}`;
});

export const rate = optional((n) => `${bytes(n)}/s`);

export const duration = optional((ms) => {
  const s = Math.floor(ms / 1000);
  if (ms < 1000) return `${rounded(ms)} ms`;
  if (s < 60) return `${rounded(ms / 1000)} s`;
  if (s < 3600) return `${Math.floor(s / 60)} min ${pad(s % 60)} s`;
  if (s < 86400) return `${Math.floor(s / 3600)} h ${pad(Math.floor(s / 60) % 60)} min`;
  return `${Math.floor(s / 86400)} d ${Math.floor(s / 3600) % 24} h`;
});

// Times are RFC 3339 strings or milliseconds since the epoch, and are shown in the browser's time zone.

export const clock = optional((time) => {
  const d = new Date(time);
  return `${pad(d.getHours())}:${pad(d.getMinutes())}:${pad(d.getSeconds())}`;
});

export const dateTime = optional((time) => {
  const d = new Date(time);
  return `${d.getFullYear()}-${pad(d.getMonth() + 1)}-${pad(d.getDate())} ${clock(time)}`;
});

export const preciseTime = optional((time) => `${dateTime(time)}.${pad(new Date(time).getMilliseconds(), 3)}`);
