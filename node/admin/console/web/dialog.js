// Confirmations, and the message that follows an action.

import { h, patch } from "./dom.js";
import { sentence } from "./format.js";
import { button, notice } from "./widgets.js";

/** @import { Child } from "./dom.js" */

/** Milliseconds for which a toast stays: at least, and for each character. */
const [toastTime, readingTime] = [8000, 100];

const toasts = document.body.appendChild(h("div", { class: "toasts", role: "status" }));

/** @param {string | Child[]} content */
export function toast(content) {
  const element = h("p", {}, ...[content].flat());
  toasts.replaceChildren(element);
  setTimeout(() => element.remove(), Math.max(toastTime, readingTime * (element.textContent?.length ?? 0)));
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
 * @property {Work} [prepare] must succeed before the user can confirm, and returns the new text of that button
 * @property {Work<string | Child[]>} run performs the action and describes the result
 */

/**
 * Asks before it runs an action, and shows an error in the dialog. It resolves when the dialog has closed.
 * @param {Question} question
 * @returns {Promise<unknown>}
 */
export function confirm({ title, body, verb, destructive, prepare, run }) {
  const problem = h("div");
  const submit = h("button", { class: destructive ? "primary danger" : "primary" }, verb);
  const closed = new AbortController();
  /** @type {Parameters<Work>[0]} */
  const report = (text, share) => patch(problem, h("p", { class: "muted inline" },
    share !== undefined && h("progress", { value: String(share), "aria-label": "Progress" }), text));
  if (prepare) {
    submit.ariaDisabled = "true";
    prepare(report, closed.signal).then((text) => {
      patch(problem);
      patch(submit, text);
      submit.ariaDisabled = null;
    }, (error) => patch(problem, notice("bad", sentence(error))));
  }
  /** @param {Event} event */
  async function onsubmit(event) {
    event.preventDefault();
    if (submit.ariaDisabled) return;
    submit.ariaDisabled = "true";
    report("Waiting for the result…");
    try {
      toast(await run(report, closed.signal));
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
