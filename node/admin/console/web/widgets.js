// Small elements that several views share.

import { access } from "./api.js";
import { h } from "./dom.js";
import { duration, integer } from "./format.js";

/** @import { Child } from "./dom.js" */
/** @import { Paging, Target } from "./types.js" */
/** @typedef {"good" | "active" | "warn" | "bad" | "plain"} Tone */

/**
 * Text from a user. It cannot change the writing direction of the text around it.
 * @param {string} text
 */
export const name = (text) => h("bdi", {}, text);

/**
 * The address of a view of a queue.
 * @param {"queue" | "job" | "batch"} view
 * @param {Target} queue
 * @param {Record<string, string>} [params]
 */
export const address = (view, { account, stream }, params) => `#/${view}?${new URLSearchParams({ account, stream, ...params })}`;

/**
 * A time as its distance from now. The pointer reveals the date.
 * @param {string} time
 */
export function moment(time) {
  const ahead = (Date.parse(time) - Date.now()) / 1000;
  const text = Math.abs(ahead) < 1 ? "now" : ahead > 0 ? `in ${duration(ahead)}` : `${duration(-ahead)} ago`;
  return h("time", { datetime: time, title: new Date(time).toLocaleString() }, text);
}

/**
 * @param {string} text
 * @param {Tone} [tone]
 */
export const badge = (text, tone = "plain") => h("span", { class: `badge ${tone}` }, text);

/**
 * @param {Tone} tone
 * @param {...Child} content
 */
export const notice = (tone, ...content) =>
  h("p", { class: `notice ${tone}`, role: tone === "bad" ? "alert" : undefined }, ...content);

/**
 * @param {string} title
 * @param {...Child} content
 */
export const empty = (title, ...content) => h("div", { class: "empty" }, h("strong", {}, title), ...content);

/**
 * A button, which is disabled without onclick. It stays focusable then, so that the keyboard does not lose its place.
 * @param {string} text
 * @param {(() => unknown) | false | undefined} onclick
 * @param {{ class?: string, title?: string, "aria-label"?: string }} [attributes]
 */
export const button = (text, onclick, attributes) =>
  h("button", { type: "button", onclick, "aria-disabled": !onclick && "true", ...attributes }, text);

/**
 * A button that changes something, and so is disabled with the read-only token.
 * @type {typeof button}
 */
export const actionButton = (text, onclick, attributes) =>
  access.readOnly ? button(text, false, { ...attributes, title: "This token is read-only" }) : button(text, onclick, attributes);

/**
 * One of several tabs or chips.
 * @param {string} text
 * @param {boolean} pressed
 * @param {() => unknown} onclick
 * @param {Child} [extra]
 */
export const choice = (text, pressed, onclick, extra) =>
  h("button", { type: "button", "data-key": text, "aria-pressed": String(pressed), onclick }, text, extra && " ", extra);

/**
 * Reports whether the address still shows a view. A view must check that before it redirects. Its signal alone is not enough,
 * because the browser reports a new address only in a later task, and a response can arrive in between.
 * @param {string} view
 * @param {URLSearchParams} params
 * @param {AbortSignal} signal
 */
export function isOpen(view, params, signal) {
  const [path] = location.hash.split("?");
  const current = new URLSearchParams(location.hash.slice(path.length));
  return !signal.aborted && path === `#/${view}` && String(current) === String(params);
}

/**
 * Changes the parameters in the address of the current view, without opening it again.
 * @param {URLSearchParams} params
 * @param {Record<string, string>} change an empty value removes its parameter
 */
export function setParams(params, change) {
  for (const [field, value] of Object.entries(change)) {
    if (value) params.set(field, value);
    else params.delete(field);
  }
  history.replaceState(null, "", `${location.hash.split("?")[0] || "#/"}?${params}`);
}

/**
 * A count that fades at zero.
 * @param {number} n
 * @param {Tone} [tone]
 */
export const count = (n, tone = "plain") => h("span", { class: n === 0 ? "muted" : `count ${tone}` }, integer(n));

/** Tooltips for the columns whose one word does not say what they count. */
const columnHints = new Map([
  ["Blocked", "Jobs that wait for an earlier job of their key"],
  ["Waiting", "Jobs that wait for the jobs of a batch"],
  ["Delayed", "Jobs that wait for their time, a retry, a signal or a message"],
  ["Added", "Jobs that were added in this period. A redrive and a Celery retry each add one"],
  ["Died", "Jobs that died in this period, even if they have been redriven since"],
]);

/**
 * A table whose first column names the row. On a narrow screen each row becomes a block of labelled cells.
 * @param {string} label
 * @param {string[]} columns
 * @param {{ key: string, cells: Child[] }[]} rows
 */
export function table(label, columns, rows) {
  const body = rows.map(({ key, cells: [first, ...others] }) =>
    h("tr", { "data-key": key },
      h("th", { scope: "row" }, first),
      ...others.map((cell, i) => h("td", { "data-label": columns[i + 1] }, cell))));
  return h("table", { "aria-label": label },
    h("thead", {}, h("tr", {}, ...columns.map((column) => h("th", { scope: "col", title: columnHints.get(column) }, column)))),
    h("tbody", {}, ...body));
}

/**
 * @param {string} text
 * @param {(() => unknown) | false} previous
 * @param {(() => unknown) | false} next
 */
export const steps = (text, previous, next) =>
  (previous || next) &&
  h("div", { class: "pager", "data-key": "pager" }, h("span", {}, text), button("Previous", previous), button("Next", next));

/**
 * @param {Paging} page
 * @param {(offset: number) => unknown} go
 */
export const pager = ({ offset, limit, total }, go) =>
  steps(`${integer(offset + 1)}–${integer(Math.min(offset + limit, total))} of ${integer(total)}`,
    offset > 0 && (() => go(Math.max(offset - limit, 0))),
    offset + limit < total && (() => go(offset + limit)));
