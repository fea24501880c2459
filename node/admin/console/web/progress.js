// The progress of a search that takes several requests.

import { h } from "./dom.js";
import { button } from "./widgets.js";

/** @import { Store } from "./types.js" */

/**
 * The share of a stream's sequences that a search has passed.
 * @param {Store} store
 * @param {string} next where the search continues
 * @param {"oldest" | "newest"} first the end at which it began
 */
export function searched(store, next, first) {
  const [from, to, at] = [store.first_seq, store.last_seq, next].map(Number);
  return Math.min(Math.max((first === "newest" ? to - at : at - from) / (to - from + 1), 0), 0.99);
}

/**
 * @param {number} share
 * @param {boolean} running
 * @param {() => unknown} toggle stops the search, or continues it
 */
export const searchProgress = (share, running, toggle) =>
  h("div", { class: "pager searching", "data-key": "progress" },
    h("progress", { value: String(share), "aria-label": "Search" }),
    h("span", {}, `${running ? "Searching:" : "Searched"} ${Math.floor(share * 100)}%`),
    button(running ? "Stop" : "Search further", toggle));
