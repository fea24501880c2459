// The values and the log that a job emits.

import { get } from "./api.js";
import { h } from "./dom.js";
import { sentence } from "./format.js";
import { name, notice } from "./widgets.js";

/** @import { Child } from "./dom.js" */
/** @import { OutputLine, OutputPage, Target } from "./types.js" */

/** Milliseconds between two requests: after new lines, and otherwise. */
const [busyPause, idlePause] = [300, 1500];

/** The page keeps the newest values, and the newest log lines, up to these bounds. */
const [maxLines, maxCharacters, maxRows] = [20_000, 500_000, 500];

const levelTones = new Map([["warn", "warn"], ["error", "bad"]]);

/** @param {OutputLine[]} lines */
function newest(lines) {
  let characters = 0;
  return lines.slice(lines.findLastIndex(({ text }) => (characters += text.length) > maxCharacters) + 1).slice(-maxLines);
}

/**
 * Joins the successive strings of the topics that stream a text. Those have values with spaces at their edges.
 * @param {OutputLine[]} lines
 */
function joinTokens(lines) {
  const streamed = new Set(lines.filter(({ text }) => text !== text.trim()).map(({ topic }) => topic));
  /** @type {OutputLine[]} */
  const rows = [];
  for (const line of lines) {
    const last = rows.at(-1);
    const continues = last?.is_string && line.is_string && last.topic === line.topic && last.step === line.step;
    if (continues && streamed.has(line.topic)) last.text += line.text;
    else rows.push({ ...line });
  }
  return rows;
}

/** @param {OutputLine} line */
function row({ position, type, topic, step, text, level, time = 0, attempt, reason }) {
  const key = { "data-key": String(position) };
  if (type) return h("li", key, h("span", { class: "key warn" }, "Lines are missing"), h("span", { class: "muted" }, reason));
  const at = new Date(time);
  const label = level ? `${at.toLocaleTimeString()} · ${level} · attempt ${attempt}` : topic ?? "";
  return h("li", key,
    h("span", { class: `key ${levelTones.get(level ?? "") ?? "plain"}`, title: level && at.toLocaleString() }, name(label), step && " · ", step && name(step)),
    name(text));
}

/** @type {(title: string, rows: OutputLine[], isCut: boolean) => Child} */
const card = (title, rows, isCut) => h("section", { class: "card", "aria-label": title, "data-key": title }, h("h2", {}, title),
  (isCut || rows.length > maxRows) && h("p", { class: "legend" }, "These are the newest lines. The command holdfast job logs prints all."),
  h("div", { class: "output", tabindex: "0" }, h("ol", {}, ...rows.slice(-maxRows).map(row))));

/**
 * Returns a function that draws a job's output. From its first call on, it follows the job, and calls redraw after changes.
 * @param {Target} target
 * @param {string} seq
 * @param {AbortSignal} signal
 * @param {() => void} redraw
 */
export function jobOutput(target, seq, signal, redraw) {
  /** @type {{ lines: OutputLine[], isCut: boolean }[]} */
  const [values, log] = [{ lines: [], isCut: false }, { lines: [], isCut: false }];
  const state = { started: false, after: 0, removed: false, incomplete: false, problem: "" };

  /** @param {OutputPage} page */
  function addPage(page) {
    if (page.gap) [values.lines, log.lines] = [[], []];
    for (const line of page.lines) {
      const { type, from = 0, all, step } = line;
      if (type === "void") values.lines = values.lines.filter((old) => old.type || old.position < from || !(all || old.step === step));
      else if (type === "gap") for (const part of [values, log]) part.lines.push(line);
      else if (!type) (line.topic === "log" ? log : values).lines.push(line);
    }
    for (const part of [values, log]) {
      const kept = newest(part.lines);
      part.isCut ||= kept.length < part.lines.length;
      part.lines = kept;
    }
    Object.assign(state, { after: page.next, removed: state.removed || page.gap, incomplete: page.incomplete, problem: "" });
  }

  /** Reads a page, and returns the pause before the next. A job that has ended may still be redriven. */
  async function readPage() {
    try {
      const page = await get("output", { ...target, seq, after: String(state.after) });
      addPage(page);
      if (page.more) return 0;
      return page.lines.length > 0 && !page.ended ? busyPause : idlePause;
    } catch (error) {
      state.problem = sentence(error);
      return idlePause;
    }
  }

  async function follow() {
    while (!signal.aborted) {
      const before = JSON.stringify(state);
      const pause = document.hidden ? idlePause : await readPage();
      if (pause > 0 && !signal.aborted && JSON.stringify(state) !== before) redraw();
      await new Promise((resolve) => setTimeout(resolve, pause));
    }
  }

  /** @returns {Child[]} */
  return () => {
    if (!state.started) void follow();
    state.started = true;
    const [hasValues, hasLog] = [values, log].map(({ lines }) => lines.some(({ type }) => !type));
    const onlyGaps = !hasLog && values.lines.length > 0;
    return [
      state.problem && notice("warn", "The output cannot be read. ", state.problem),
      state.removed && notice("plain", "The oldest lines of the output are no longer stored."),
      state.incomplete && notice("warn", "The output is incomplete: lines are missing, or they are not from the run that ended the job."),
      (hasValues || onlyGaps) && card("Output", joinTokens(values.lines), values.isCut),
      hasLog && card("Log", log.lines, log.isCut),
    ];
  };
}
