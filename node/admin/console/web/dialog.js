// Confirmations, and the message that follows an action.

import { h, patch } from "./dom.js";
import { sentence } from "./format.js";
import { button, notice } from "./widgets.js";

/** @import { Child } from "./dom.js" */

/** Milliseconds for which a toast stays: at least, for each character, and at most. */
const [toastTime, readingTime, longestToastTime] = [8000, 100, 30_000];

/** Details of up to this many characters are unfolded at first. */
const shortDetails = 200;

const toasts = document.body.appendChild(h("div", { class: "toasts", role: "status" }));

/**
 * What an action has done. The summary has the counts, and each detail is a paragraph.
 * @typedef {string | Child[] | { summary: Child[], details: Child[][] }} Result
 */

/**
 * @param {Result} result
 * @returns {Child[]}
 */
export function resultView(result) {
  if (typeof result === "string" || Array.isArray(result)) return [h("p", {}, ...[result].flat())];
  const details = h("div", { class: "stack", tabindex: "0" }, ...result.details.map((detail) => h("p", {}, ...detail)));
  const open = (details.textContent?.length ?? 0) <= shortDetails;
  return [h("p", {}, ...result.summary),
    result.details.length > 0 && h("details", { class: "options folded", open }, h("summary", {}, "Details"), details)];
}

/**
 * Shows a result for a while. Once the user has clicked into it, it stays until it is closed.
 * @param {Result} result
 */
export function toast(result) {
  const content = h("div", {}, ...resultView(result));
  /** @type {HTMLElement} */
  const element = h("div", { class: "toast", onclick: () => clearTimeout(timer) },
    content, button("×", () => element.remove(), { class: "link", "aria-label": "Close the message" }));
  const time = Math.min(Math.max(toastTime, readingTime * (content.textContent?.length ?? 0)), longestToastTime);
  const timer = setTimeout(() => element.remove(), time);
  toasts.replaceChildren(element);
}

/**
 * @template [T=string]
 * @typedef {(report: (text: string, share?: number) => void, closed: AbortSignal) => Promise<T>} Work
 */

/**
 * @typedef {object} Question
 * @property {string} title
 * @property {Child[]} body
 * @property {string} verb the text of the confirming button
 * @property {boolean} [destructive]
 * @property {Work} [prepare] must succeed before the user can confirm, and returns the new text of that button, or "" if
 *   there is nothing to confirm
 * @property {HTMLElement} [watched] a change of its fields repeats prepare
 * @property {Work<Result | undefined>} run performs the action and describes the result, unless another question follows
 */

/**
 * Asks before it runs an action, and shows an error in the dialog. It resolves when the dialog has closed.
 * @param {Question} question
 * @returns {Promise<unknown>}
 */
export function confirm({ title, body, verb, destructive, prepare, watched, run }) {
  const problem = h("div");
  const submit = h("button", { class: destructive ? "primary danger" : "primary" }, verb);
  const closed = new AbortController();
  /** @type {Parameters<Work>[0]} */
  const report = (text, share) => patch(problem, h("p", { class: "muted inline" },
    share !== undefined && h("progress", { value: String(share), "aria-label": "Progress" }), text));
  let preparations = 0;
  async function begin() {
    if (!prepare) return;
    const preparation = ++preparations;
    submit.ariaDisabled = "true";
    const [result] = await Promise.allSettled([prepare(report, closed.signal)]);
    if (preparation !== preparations) return;
    if (result.status === "rejected") {
      patch(problem, notice("bad", sentence(result.reason), " ", button("Try again", begin)));
      return;
    }
    patch(problem);
    patch(submit, result.value || verb);
    submit.ariaDisabled = result.value ? null : "true";
  }
  watched?.addEventListener("change", begin);
  void begin();
  /** @param {Event} event */
  async function onsubmit(event) {
    event.preventDefault();
    if (submit.ariaDisabled) return;
    submit.ariaDisabled = "true";
    report("Waiting for the result…");
    try {
      const result = await run(report, closed.signal);
      if (result) toast(result);
      dialog.close();
    } catch (error) {
      if (dialog.open) patch(problem, notice("bad", sentence(error)));
      else toast(sentence(error));
      problem.scrollIntoView({ block: "nearest" }); // a long form scrolls
    }
    submit.ariaDisabled = null;
  }
  /** @type {HTMLDialogElement} */
  const dialog = h("dialog", { "aria-labelledby": "question", onclose: () => closed.abort() },
    h("form", { onsubmit },
      h("h2", { id: "question" }, title), ...body, problem,
      h("div", { class: "buttons" }, button("Close", () => dialog.close()), submit)));
  toasts.replaceChildren();
  document.body.appendChild(dialog).showModal();
  return new Promise((resolve) => dialog.addEventListener("close", () => resolve(dialog.remove())));
}

/** Withdraws the open question, when the user leaves the view that it is about. */
export const closeDialog = () => document.querySelector("dialog")?.close();
