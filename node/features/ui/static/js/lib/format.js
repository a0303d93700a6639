// Formats values for display. All functions return MISSING for a value that the API left out, never zero.

export const MISSING = "–";

const optional = (format) => (value, ...rest) => (value == null ? MISSING : format(value, ...rest));
const pad = (n, width = 2) => String(n).padStart(width, "0");
const rounded = (n) => (Math.abs(n) < 10 ? Number(n.toFixed(1)) : Math.round(n));

export const number = optional((n, digits = 0) => n.toLocaleString("en", { maximumFractionDigits: digits }));
export const compact = optional((n) => n.toLocaleString("en", { notation: "compact", maximumSignificantDigits: 3 }));
export const percent = optional((n) => `${rounded(n)}%`);
export const count = (n, noun) => `${number(n)} ${noun}${n === 1 ? "" : "s"}`;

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
  if (ms < 1) return `${Number(ms.toPrecision(2))} ms`;
  if (ms < 1000) return `${rounded(ms)} ms`;
  if (s < 60) return `${rounded(ms / 1000)} s`;
  if (s < 3600) return twoUnits(Math.floor(s / 60), "min", s % 60, "s");
  if (s < 86400) return twoUnits(Math.floor(s / 3600), "h", Math.floor(s / 60) % 60, "min");
  return twoUnits(Math.floor(s / 86400), "d", Math.floor(s / 3600) % 24, "h");
});

const twoUnits = (whole, unit, rest, restUnit) => `${whole} ${unit}` + (rest ? ` ${rest} ${restUnit}` : "");

// Times are RFC 3339 strings or milliseconds since the epoch, and are shown in the browser's time zone.

/** The browser's zone at a time, such as "UTC", "UTC-8" or "UTC+5:30". */
export function zone(time) {
  const east = -new Date(time).getTimezoneOffset();
  if (east === 0) return "UTC";
  const minutes = Math.abs(east) % 60;
  return `UTC${east > 0 ? "+" : "-"}${Math.floor(Math.abs(east) / 60)}${minutes ? ":" + pad(minutes) : ""}`;
}

/** "2026-03-01 14:05:30", for inputs and axes that name the zone elsewhere. */
export function localDateTime(time) {
  const d = new Date(time);
  const date = `${d.getFullYear()}-${pad(d.getMonth() + 1)}-${pad(d.getDate())}`;
  return `${date} ${pad(d.getHours())}:${pad(d.getMinutes())}:${pad(d.getSeconds())}`;
}

const zoned = (format) => optional((time) => `${format(time)} ${zone(time)}`);

export const dateTime = zoned(localDateTime);
export const dateMinute = zoned((time) => localDateTime(time).slice(0, -3));
export const clock = zoned((time) => localDateTime(time).slice(-8));
export const preciseTime = zoned((time) => `${localDateTime(time)}.${pad(new Date(time).getMilliseconds(), 3)}`);
