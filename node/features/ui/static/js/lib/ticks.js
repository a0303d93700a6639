// Chooses the round values and times at which the axes of a chart are labeled.

import { localDateTime } from "./format.js";

const SECOND = 1000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;
const TIME_STEPS = [
  ...[1, 2, 5, 10, 15, 30].map((n) => n * SECOND),
  ...[1, 2, 5, 10, 15, 30].map((n) => n * MINUTE),
  ...[1, 2, 3, 6, 12].map((n) => n * HOUR),
  ...[1, 2, 4, 7, 14].map((n) => n * DAY),
];

/** Returns up to six values from 0 to at least peak, which must be positive. binary makes them round in kB. */
export function valueTicks(peak, binary) {
  const least = peak / 5;
  const power = 10 ** Math.floor(Math.log10(least));
  const decimalStep = power * [1, 2, 5, 10].find((factor) => factor * power >= least);
  const step = binary ? 2 ** Math.ceil(Math.log2(least)) : decimalStep;
  return Array.from({ length: Math.ceil(peak / step) + 1 }, (_, n) => n * step);
}

/** Returns about `most` or fewer {time, label} that are round in the browser's time zone. Midnight shows its date. */
export function timeTicks(from, to, most) {
  const step = TIME_STEPS.find((ms) => (to - from) / ms <= most) ?? TIME_STEPS.at(-1);
  const offset = (time) => -new Date(time).getTimezoneOffset() * MINUTE;
  const first = Math.ceil((from + offset(from)) / step) * step - offset(from);

  const ticks = [];
  for (let even = first; even <= to; even += step) {
    // Long steps stay on their hour of the day when daylight saving time begins or ends.
    const time = step > HOUR ? even + offset(from) - offset(even) : even;
    ticks.push({ time, label: timeLabel(time, step) });
  }
  return ticks;
}

function timeLabel(time, step) {
  const timeOfDay = localDateTime(time).split(" ")[1];
  if (step < MINUTE) return timeOfDay;
  if (step < DAY && timeOfDay !== "00:00:00") return timeOfDay.slice(0, 5);
  return new Date(time).toLocaleDateString("en", { month: "short", day: "numeric" });
}
