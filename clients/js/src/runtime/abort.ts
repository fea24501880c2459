const watched = new WeakMap<AbortSignal, { callbacks: Set<() => void>; listener: () => void }>();

/**
 * Calls back when a signal is aborted, until the returned function is called. All callbacks of a signal share one
 * listener, because Node warns of more than ten.
 */
export function onAbort(signal: AbortSignal | undefined, callback: () => void): () => void {
  if (!signal) return () => {};
  if (!watched.has(signal)) watched.set(signal, newWatch());
  const { callbacks, listener } = watched.get(signal)!;
  if (callbacks.add(callback).size === 1) signal.addEventListener("abort", listener);
  return () => {
    callbacks.delete(callback);
    if (callbacks.size === 0) signal.removeEventListener("abort", listener);
  };
}

function newWatch() {
  const callbacks = new Set<() => void>();
  return { callbacks, listener: () => callbacks.forEach((callback) => callback()) };
}
