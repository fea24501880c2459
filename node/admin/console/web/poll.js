// Keeps a view current.

/** Milliseconds between two refreshes, at least. */
const interval = 2000;

/** After a slow response the pause is this many times as long, so that an open console costs a large cluster little. */
const backoff = 5;
const maxInterval = 10_000;

/**
 * Calls load and then show or fail, repeatedly, while the tab is visible and until signal ends. It returns a function that
 * refreshes at once; a response to an earlier request is then dropped.
 * @template T
 * @param {AbortSignal} signal
 * @param {() => Promise<T>} load
 * @param {(value: T) => void} show
 * @param {(error: unknown) => void} fail
 * @param {number} [every] milliseconds between two refreshes, for data that changes slowly
 */
export function poll(signal, load, show, fail, every = 0) {
  let latest = 0;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let timer;
  const refreshIfVisible = () => document.hidden || refresh();
  async function refresh() {
    clearTimeout(timer);
    if (signal.aborted) return;
    const request = ++latest;
    const began = performance.now();
    const [result] = await Promise.allSettled([load()]);
    if (signal.aborted || request !== latest) return;
    const pause = result.status === "fulfilled" ? (performance.now() - began) * backoff : 0;
    timer = setTimeout(refreshIfVisible, Math.max(Math.min(Math.max(interval, pause), maxInterval), pause && every));
    if (result.status === "fulfilled") show(result.value);
    else fail(result.reason);
  }
  document.addEventListener("visibilitychange", refreshIfVisible, { signal });
  void refresh();
  return refresh;
}
