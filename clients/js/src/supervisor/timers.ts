// Finds the timers that an exit need not wait for.
//
// Node reports only the number of timers. It links those of one duration in a ring, so a new timer leads to the others
// of its duration. This finds those with round durations. Any other timer counts as pending work, and so do all if a
// version of Node lacks these fields.
import { timers } from "../runtime/globals.js";

/** How long an exit waits for the next call of an interval, which may flush a buffer. `docker stop` allows 10 s. */
const INTERVAL_PATIENCE = 5000;

const multiples = (step: number, count: number) => Array.from({ length: count }, (_, i) => (i + 1) * step);
const roundDurations = () =>
  new Set([
    ...multiples(1, 10),
    ...multiples(10, 100),
    ...multiples(500, 240),
    ...multiples(60_000, 120),
    ...multiples(3_600_000, 168),
  ]);

/** Node's fields of a timer. The ring's head has no `hasRef`. */
interface Timer {
  _idleNext?: Timer | null;
  /** When it was started or last repeated, on the event loop's clock. */
  _idleStart: number;
  _repeat?: number | null;
  hasRef?(): boolean;
}

/** Yields the timers that keep the process alive, each with its age and its remaining time. */
function* findTimers() {
  for (const duration of roundDurations()) {
    const handle = timers.setTimeout(() => {}, duration);
    const start = handle as unknown as Timer;
    for (let timer = start._idleNext; timer && timer !== start; timer = timer._idleNext) {
      const age = start._idleStart - timer._idleStart;
      if (timer.hasRef?.()) yield { repeats: Boolean(timer._repeat), age, remaining: duration - age };
    }
    timers.clearTimeout(handle);
  }
}

/**
 * Counts the intervals that have had their call or are not due soon, and the timers that are due after the grace period.
 *
 * @param waited How long ago the workers stopped.
 * @param graceLeft The rest of the grace period.
 */
export function countBackgroundTimers(waited: number, graceLeft: number): number {
  const background = [...findTimers()].filter(({ repeats, age, remaining }) =>
    repeats ? age < waited || waited + remaining > INTERVAL_PATIENCE : remaining > graceLeft,
  );
  return background.length;
}
