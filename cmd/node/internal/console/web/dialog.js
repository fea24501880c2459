// Confirmations, and the message that follows an action.

import { h, patch } from "./dom.js";
import { sentence } from "./format.js";
import { button, notice } from "./widgets.js";

/** @import { Child } from "./dom.js" */

/** Milliseconds for which a toast stays. */
const toastTime = 8000;

const toasts = document.body.appendChild(h("div", { class: "toasts", role: "status" }));

/** @param {string} text */
export function toast(text) {
  const element = h("p", {}, text);
  toasts.replaceChildren(element);
  setTimeout(() => element.remove(), toastTime);
}

/**
 * @typedef {object} Question
 * @property {string} title
 * @property {Child[]} body
 * @property {string} verb the text of the confirming button
 * @property {boolean} [destructive]
 * @property {(report: (text: string) => void) => Promise<string>} run performs the action and describes the result
 */

/**
 * Asks before it runs an action, and shows an error in the dialog. It resolves when the dialog has closed.
 * @param {Question} question
 * @returns {Promise<unknown>}
 */
export function confirm({ title, body, verb, destructive, run }) {
  const problem = h("div");
  const submit = h("button", { class: destructive ? "primary danger" : "primary" }, verb);
  /** @param {Event} event */
  async function onsubmit(event) {
    event.preventDefault();
    if (submit.ariaDisabled) return;
    submit.ariaDisabled = "true";
    const report = (/** @type {string} */ text) => patch(problem, h("p", { class: "muted" }, text));
    report("Waiting for the result…");
    try {
      toast(await run(report));
      dialog.close();
    } catch (error) {
      if (dialog.open) patch(problem, notice("bad", sentence(error)));
      else toast(sentence(error));
      problem.scrollIntoView({ block: "nearest" }); // a long form scrolls
    }
    submit.ariaDisabled = null;
  }
  /** @type {HTMLDialogElement} */
  const dialog = h("dialog", { "aria-labelledby": "question" },
    h("form", { onsubmit },
      h("h2", { id: "question" }, title), ...body, problem,
      h("div", { class: "buttons" }, button("Close", () => dialog.close()), submit)));
  toasts.replaceChildren();
  document.body.appendChild(dialog).showModal();
  return new Promise((resolve) => dialog.addEventListener("close", () => resolve(dialog.remove())));
}

/** Withdraws the open question, when the user leaves the view that it is about. */
export const closeDialog = () => document.querySelector("dialog")?.close();
