// Draws connected batches. Jobs that are in the same batches and wait for the same batches share a box.

import { batchLink, jobLink, stateBadge } from "./describe.js";
import { h, svg } from "./dom.js";
import { integer } from "./format.js";
import { name } from "./widgets.js";

/** @import { Batch, FlowJob, State, Target, Workflow } from "./types.js" */

/**
 * A box, or without jobs a place where a long arrow passes a layer.
 * @typedef {object} Box
 * @property {FlowJob[]} jobs
 * @property {Box[]} sources the boxes whose arrows end here
 * @property {number} layer
 * @property {[number, number]} at the corner and the size, along the arrows and across them
 * @property {[number, number]} size
 */

const maxBoxes = 60;
const maxRows = 6;

/** In pixels. style.css has the same heights. */
const [boxWidth, titleHeight, rowHeight, padding, layerGap, boxGap] = [240, 30, 26, 6, 56, 14];

/** On a narrow screen the boxes of a layer shrink to this width, to fit the page without its margins. */
const [minBoxWidth, pageMargins] = [130, 58];

/**
 * A box with many jobs shows those that most need attention.
 * @type {State[]}
 */
const urgency = ["dead", "running", "cancelled", "blocked", "delayed", "ready", "waiting", "done"];

/** @type {(jobs: FlowJob[], layer?: number) => Box} */
const newBox = (jobs, layer = -1) => ({ jobs, sources: [], layer, at: [0, 0], size: [0, 0] });

/**
 * Groups the jobs, and keeps the boxes of the batches that are nearest to the first.
 * @param {Workflow} flow
 */
export function boxesOf({ jobs, batches }) {
  /** @type {Map<string, Box>} */
  const groups = new Map();
  for (const job of jobs) {
    const key = JSON.stringify([job.batches?.toSorted(), job.after?.toSorted()]);
    const box = groups.get(key) ?? newBox([]);
    box.jobs.push(job);
    groups.set(key, box);
  }
  /** @param {Box} box */
  const distance = ({ jobs: [job] }) => batches.findIndex(({ batch }) => job.batches?.includes(batch) || job.after?.includes(batch));
  const near = new Set([...groups.values()].sort((a, b) => distance(a) - distance(b)).slice(0, maxBoxes));
  const boxes = [...groups.values()].filter((box) => near.has(box));
  for (const box of boxes) {
    box.sources = boxes.filter((other) => other.jobs[0].batches?.some((batch) => box.jobs[0].after?.includes(batch)));
  }
  return { boxes, cut: groups.size > maxBoxes };
}

/**
 * Puts each box behind its sources, and drops the arrows that would close a cycle.
 * @param {Box} box
 * @param {Box[]} path
 */
function assignLayer(box, path = []) {
  if (box.layer < 0) {
    box.sources = box.sources.filter((source) => source !== box && !path.includes(source));
    box.layer = Math.max(-1, ...box.sources.map((source) => assignLayer(source, [...path, box]))) + 1;
  }
  return box.layer;
}

/**
 * Sorts the boxes into layers, such that every arrow joins two neighbouring ones.
 * @param {Box[]} boxes
 */
function layersOf(boxes) {
  /** @type {Box[][]} */
  const layers = [];
  for (const box of boxes) (layers[assignLayer(box)] ??= []).push(box);
  /** @type {(source: Box, layer: number) => Box} */
  function passage(source, layer) {
    if (source.layer === layer) return source;
    const before = passage(source, layer - 1);
    const known = layers[layer].find((box) => box.jobs.length === 0 && box.sources[0] === before);
    const box = known ?? { ...newBox([], layer), sources: [before] };
    if (!known) layers[layer].push(box);
    return box;
  }
  for (const box of boxes) box.sources = box.sources.map((source) => passage(source, box.layer - 1));
  return layers;
}

/** @param {Box} box */
const middle = (box) => box.at[1] + box.size[1] / 2;

/**
 * Positions the boxes, each layer in the order of its sources. It returns the size of the drawing.
 * @param {Box[][]} layers
 * @returns {[number, number]}
 */
function arrange(layers) {
  const breadth = (/** @type {Box[]} */ layer) => layer.reduce((sum, box) => sum + box.size[1] + boxGap, -boxGap);
  const pull = (/** @type {Box} */ box) => box.sources.reduce((sum, source) => sum + middle(source), 0) / (box.sources.length || 1);
  const widest = Math.max(...layers.map(breadth));
  let along = 0;
  for (const layer of layers) {
    const depth = Math.max(...layer.map((box) => box.size[0]));
    let across = (widest - breadth(layer)) / 2;
    for (const box of layer.toSorted((a, b) => pull(a) - pull(b))) {
      box.at = [along, across];
      across += box.size[1] + boxGap;
      if (box.jobs.length === 0) box.size[0] = depth;
    }
    along += depth + layerGap;
  }
  return [along - layerGap, widest];
}

/**
 * The content of a box and its height.
 * @param {Target} queue
 * @param {Batch[]} batches
 * @param {FlowJob[]} jobs
 * @param {number} width
 */
function boxContent(queue, batches, jobs, width) {
  const { tenant, batch: current } = batches[0];
  const names = jobs[0].batches ?? [];
  const titles = names.map((text) => {
    const b = batches.find(({ batch }) => batch === text);
    const counts = b ? [b.done, b.done + b.failed + b.pending].map(integer) : [];
    return h("div", { class: "box-title" }, h("span", { title: text }, batchLink(queue, text, tenant)),
      b && h("span", { class: b.failed > 0 ? "failure" : "muted" }, width < boxWidth ? counts.join("/") : `${counts.join(" of ")} done`));
  });
  const shown = jobs.length <= maxRows ? jobs
    : jobs.toSorted((a, b) => urgency.indexOf(a.state) - urgency.indexOf(b.state)).slice(0, maxRows - 1);
  const rows = shown.map((job) => h("div", { class: "box-row", "data-key": job.seq },
    h("span", { title: `Job ${job.seq} on ${job.subject}` }, jobLink(queue, job.seq, name(job.id ?? `#${job.seq} ${job.subject}`))),
    job.reason === "dependency" ? h("span", { class: "badge warn", title: "A job that it waited for failed" }, "not run") : stateBadge(job)));
  if (shown.length < jobs.length) {
    rows.push(h("div", { class: "box-row muted" }, names.length > 0 ? "and more" : "and more without a batch"));
  }
  return {
    element: h("div", { class: names.includes(current) ? "box current" : "box" }, ...titles, h("div", { class: "box-rows" }, ...rows)),
    height: titles.length * titleHeight + rows.length * rowHeight + padding + 2,
  };
}

/**
 * The width of each box of a layer that runs across the page.
 * @param {Box[]} layer
 */
function fittingWidth(layer) {
  const free = document.documentElement.clientWidth - pageMargins - (layer.length - 1) * boxGap;
  return Math.min(Math.max(Math.floor(free / layer.filter((box) => box.jobs.length > 0).length), minBoxWidth), boxWidth);
}

/**
 * Draws the boxes from left to right, or from top to bottom on a narrow screen.
 * @param {Target} queue
 * @param {Batch[]} batches
 * @param {Box[]} boxes
 */
export function graph(queue, batches, boxes) {
  const downward = matchMedia("(max-width: 960px)").matches;
  /** @type {(pair: [number, number]) => [number, number]} */
  const turn = ([a, b]) => (downward ? [b, a] : [a, b]);
  const layers = layersOf(boxes);
  const contents = boxes.map((box) => {
    const width = downward ? fittingWidth(layers[box.layer]) : boxWidth;
    const { element, height } = boxContent(queue, batches, box.jobs, width);
    box.size = turn([width, height]);
    return element;
  });
  const [width, height] = turn(arrange(layers));
  const arrows = layers.flat().flatMap((box) => box.sources.map((source) => {
    const [from, to, a, b] = [source.at[0] + source.size[0], box.at[0], middle(source), middle(box)];
    const p = (/** @type {number} */ along, /** @type {number} */ across) => turn([along, across]).join(",");
    const [bend, half] = [to - layerGap, to - layerGap / 2 - 5];
    const end = box.jobs.length > 0 ? `M${p(to - 6, b - 4)} L${p(to, b)} L${p(to - 6, b + 4)}` : `L${p(to + box.size[0], b)}`;
    return svg("path", { d: `M${p(from, a)} L${p(bend, a)} C${p(half, a)} ${p(half, b)} ${p(to - 10, b)} L${p(to, b)} ${end}` });
  }));
  const nodes = boxes.map((box, i) => {
    const [[x, y], [w, tall]] = [turn(box.at), turn(box.size)];
    return svg("foreignObject", { x, y, width: w, height: tall, "data-key": box.jobs[0].seq }, contents[i]);
  });
  return svg("svg", { width, height }, svg("g", { class: "arrows" }, ...arrows), ...nodes);
}
