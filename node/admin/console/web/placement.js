// Where the groups live, and the moves in progress. Only a cluster with --copies has them.

import { h } from "./dom.js";
import { bytes, capital, integer, plural, rate } from "./format.js";
import { badge, moment, name, table } from "./widgets.js";

/** @import { Cluster, CopyProgress, Group, Member, MoveStatus } from "./types.js" */

/** How many streams of a move are named. */
const namedStreams = 3;

/**
 * @param {number} percent
 * @param {string} text
 */
const progress = (percent, text) =>
  h("div", { class: "depth" }, text, h("progress", { max: "100", value: String(percent), "aria-label": "Progress" }));

/** @param {Member} node */
export const diskUse = ({ disk_used: used = 0, disk_free: free = 0 }) =>
  used === 0 ? "–" : `${bytes(used)} (${Math.floor((100 * used) / (used + free))}%)`;

/**
 * @param {Group} group
 * @param {Member[]} nodes
 */
function copies({ leader, placement }, nodes) {
  return (placement?.members ?? []).map(({ node: id, voter }) => {
    const node = nodes.find((n) => n.id === id);
    const label = node?.zone ? `${id} (${node.zone})` : id;
    if (!node?.reachable) return badge(`${label}: unreachable`, "bad");
    if (node.stopping) return badge(`${label}: stopping`, "warn");
    if (!voter) return badge(`${label}: non-voter`, "active");
    return id === leader ? badge(`${label}: leader`, "good") : badge(label);
  });
}

/**
 * The stream groups with the nodes that hold them.
 * @param {Cluster} cluster
 */
export function placementCard({ groups, nodes, copies: wanted }) {
  const rows = groups.flatMap((group) => {
    const { id, leader, placement: p } = group;
    if (!p?.state) return [];
    const lacks = p.state !== "new" && p.missing > 0 && badge(`lacks ${p.missing} ${p.missing === 1 ? "copy" : "copies"}`, "warn");
    return {
      key: String(id),
      cells: [
        h("div", { class: "inline" }, `Group ${id}`, p.state !== "open" && badge(p.state, "active"), lacks),
        h("div", { class: "inline" }, ...copies(group, nodes)),
        ...(leader ? [integer(p.streams), bytes(p.bytes), rate(p.rate)] : ["–", "–", "–"]),
      ],
    };
  });
  return rows.length > 0 && h("section", { class: "card", "data-key": "placement" },
    h("h2", {}, `Placement: ${wanted ? `${wanted} copies` : "a copy on every node"}`),
    table("Placement", ["Group", "Copies", "Streams", "Size", "Messages"], rows));
}

/**
 * @param {number} group
 * @param {CopyProgress} move
 */
const copyRow = (group, { from, to, repair, since, phase, sent = 0, total, behind }) => ({
  key: `${group} ${to}`,
  cells: [
    h("div", { class: "inline" }, `A copy of group ${group}`, repair ? badge("repair", "warn") : badge("balance")),
    from ?? "–", to, moment(since),
    total ? progress((100 * sent) / total, `${bytes(sent)} of ${bytes(total)}`)
      : capital(phase) + (behind ? `, lag ${integer(behind)}` : ""),
  ],
});

/** @param {MoveStatus} move */
function streamRow({ id, from, to, account, streams, load, began, phase, percent }) {
  const more = streams.length - namedStreams;
  return {
    key: id,
    cells: [
      h("div", { class: "inline" }, name(streams.slice(0, namedStreams).join(", ")),
        more > 0 && `and ${plural(more, "more stream")}`, account !== "$G" && h("span", { class: "muted" }, name(account))),
      from === to ? "A backup" : `Group ${from}`, `Group ${to}`, moment(new Date(began / 1e6).toISOString()),
      phase === "copying" ? progress(percent, `${percent}% of ${bytes(load.bytes)}`) : capital(phase),
    ],
  };
}

/**
 * The replica moves and stream moves, and those that cannot start.
 * @param {Cluster} cluster
 */
export function movesCard({ groups, stream_moves: streamMoves = [] }) {
  const rows = [
    ...groups.flatMap(({ id, placement }) => (placement?.moves ?? []).map((move) => copyRow(id, move))),
    ...streamMoves.map(streamRow),
  ];
  const waits = groups.flatMap(({ id, placement }) =>
    (placement?.waiting ? [h("p", { class: "padded muted" }, `Group ${id} waits: ${placement.waiting}.`)] : []));
  return rows.length + waits.length > 0 && h("section", { class: "card", "data-key": "moves" }, h("h2", {}, "Moves"), ...waits,
    rows.length > 0 && table("Moves", ["Move", "From", "To", "Began", "Progress"], rows));
}
