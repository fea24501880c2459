// Calls to the node. The admin token lasts as long as the tab, and is sent only as a header.

/** @import { Action, Outcome, Responses, Target, Verb } from "./types.js" */

const tokenKey = "holdfast.token";

/** Milliseconds to wait for a response; longer than the node waits for a leader. */
const timeouts = { GET: 15_000, POST: 45_000 };

export const token = {
  get: () => sessionStorage.getItem(tokenKey),
  /** @param {string} value */
  set: (value) => sessionStorage.setItem(tokenKey, value),
  clear: () => sessionStorage.removeItem(tokenKey),
};

/** What the token may not do. The node enforces that; the page only explains it. */
export const access = { readOnly: false, hidesPayloads: false };

export const hiddenBy = "The setting --admin-hide-payloads hides them from this token.";

/** The node wants a token, or another one. The window also gets an "unauthorized" event. */
export class Unauthorized extends Error {}

/** The queue has no leader at the moment. */
export class Unavailable extends Error {}

/** The node has not replied. */
export class NoReply extends Error {}

/**
 * Repeats a request through a leader change, for up to a minute.
 * @template T
 * @param {() => Promise<T>} request
 * @param {() => boolean} wanted whether the user still waits for it
 * @returns {Promise<T>}
 */
export async function retrying(request, wanted) {
  for (const deadline = Date.now() + 60_000; ;) {
    try {
      return await request();
    } catch (error) {
      if (!(error instanceof Unavailable) || Date.now() > deadline) throw error;
      await new Promise((resolve) => setTimeout(resolve, 500));
      if (!wanted()) throw error;
    }
  }
}

/**
 * @param {string} path
 * @param {object} [action]
 */
async function send(path, action) {
  const method = action ? "POST" : "GET";
  const headers = new Headers(action && { "Content-Type": "application/json" });
  const secret = token.get();
  // A header is a string of bytes.
  if (secret) headers.set("Authorization", `Bearer ${String.fromCharCode(...new TextEncoder().encode(secret))}`);
  const signal = AbortSignal.timeout(timeouts[method]);
  const response = await fetch(`console/api/${path}`, { method, headers, signal, body: JSON.stringify(action) }).catch(() => {
    throw new NoReply(action ? "no reply from the node; the action may have taken effect" : "cannot reach the node");
  });
  if (response.ok) return response;
  if (response.status === 401) {
    dispatchEvent(new Event("unauthorized"));
    throw new Unauthorized("the node rejected the admin token");
  }
  const problem = await response.json().catch(() => ({}));
  const Failure = response.status === 503 || response.status === 504 ? Unavailable : Error;
  throw new Failure(problem.error ?? `the node replied with status ${response.status}`);
}

/**
 * @template {keyof Responses} K
 * @param {K} route
 * @param {Record<string, string>} [query]
 * @returns {Promise<Responses[K]>}
 */
export async function get(route, query) {
  return (await send(`${route}?${new URLSearchParams(query)}`)).json();
}

/**
 * @param {Verb} route
 * @param {Action} action
 * @returns {Promise<Outcome>}
 */
export async function post(route, action) {
  return (await send(route, action)).json();
}

/**
 * @param {"add" | "rerun"} route
 * @param {Target & Record<string, string>} job
 * @returns {Promise<{ seq: string, duplicate: boolean, repeat: boolean }>}
 */
export async function enqueue(route, job) {
  return (await send(route, job)).json();
}

/**
 * @param {Target} target
 * @param {string} seq
 */
export async function payload(target, seq) {
  return (await send(`payload?${new URLSearchParams({ ...target, seq })}`)).blob();
}
