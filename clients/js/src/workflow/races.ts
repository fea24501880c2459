// Finds out whether the promise of a durable call has lost a race, so that nobody would get its value.
//
// `Promise.race`, `Promise.any` and `Promise.all` pass the same `resolve` or `reject` to all their members. Once one member has
// called that function, it ignores the others. Only members that are durable calls, or follow from one by `then`, are seen.

type Callback = ((value: unknown) => unknown) | null | undefined;

/** The `resolve` and `reject` functions that a watched promise has called. */
const spent = new WeakSet<object>();

/** Reports whether a callback is an anonymous built-in function, as `resolve` and `reject` are. */
const isResolver = (callback: Callback): callback is NonNullable<Callback> =>
  typeof callback === "function" && callback.name === "" && String(callback).includes("[native code]");

function spending(callback: Callback): Callback {
  if (!isResolver(callback)) return callback;
  return (value) => {
    spent.add(callback);
    return callback(value);
  };
}

/**
 * Watches who listens to a promise, and returns a function that reports whether those are only races that have ended.
 * Without `onListen`, it only records the races that the promise wins.
 */
export function watchRaces(promise: Promise<unknown>, onListen?: () => void): () => boolean {
  const listeners: (() => boolean)[] = [];
  // `await` bypasses `then`, and shows only in a read of `constructor`. A race reads that too, just before it calls `then`.
  let recentReads = 0;
  let isAwaited = false;

  const then = (onValue: Callback, onError: Callback) => {
    const reads = recentReads;
    const derived = Promise.prototype.then.call(promise, spending(onValue), spending(onError));
    recentReads = Math.max(reads - 1, 0);
    const derivedHasLost = watchRaces(derived, onListen);
    const raceHasEnded = () => isResolver(onValue) && (spent.has(onValue) || (isResolver(onError) && spent.has(onError)));
    listeners.push(() => raceHasEnded() || derivedHasLost());
    return derived;
  };
  const readConstructor = () => {
    recentReads++;
    void Promise.resolve().then(() => {
      isAwaited ||= recentReads > 0;
      recentReads = 0;
    });
    onListen?.();
    return Promise;
  };

  void Object.defineProperty(promise, "then", { value: then, configurable: true, writable: true });
  if (onListen) void Object.defineProperty(promise, "constructor", { get: readConstructor, configurable: true });
  return () => !isAwaited && listeners.length > 0 && listeners.every((hasLost) => hasLost());
}
