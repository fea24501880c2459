// The nodes and the Raft groups.

import { get } from "./api.js";
import { h, patch } from "./dom.js";
import { integer, plural, sentence } from "./format.js";
import { diskUse, movesCard, placementCard } from "./placement.js";
import { poll } from "./poll.js";
import { badge, notice, table } from "./widgets.js";

/** @import { Cluster, Group, Member, Visit } from "./types.js" */
/** @import { Tone } from "./widgets.js" */

/**
 * Sums up the state of the cluster.
 * @param {Cluster} cluster
 * @returns {{ tone: Tone, label: string, text: string }}
 */
export function verdict({ majority, may_fail: mayFail, nodes, groups, problems }) {
  if (!majority && groups.every((g) => g.placement && (g.leader || g.placement.state === "new"))) {
    return { tone: "warn", label: "Degraded", text: "Some groups serve only with nodes that are stopping or behind" };
  }
  if (!majority) return { tone: "bad", label: "No majority", text: "A group has too few healthy voters" };
  const text = mayFail > 0 ? `${plural(mayFail, "more node")} may fail` : "No more nodes may fail";
  const degraded = groups.some((g) => g.placement?.state !== "new" && (g.problems || !g.leader || g.placement?.missing));
  if (problems || degraded || nodes.some((n) => !n.reachable || n.stopping)) {
    return { tone: "warn", label: "Degraded", text };
  }
  return { tone: "good", label: "Healthy", text: nodes.length === 1 ? "A single node: no failure is tolerated" : text };
}

/** @param {Member} node */
function nodeState({ reachable, stopping, leaving }) {
  if (!reachable) return badge("unreachable", "bad");
  return stopping || leaving ? badge(stopping ? "stopping" : "leaving", "warn") : badge("up", "good");
}

/**
 * @param {Member} node
 * @param {Group[]} groups
 * @param {string} self
 */
function nodeRow(node, groups, self) {
  const replicas = groups.flatMap((g) => g.replicas ?? []).filter((r) => r.name === node.id);
  const lag = Math.max(0, ...replicas.map((r) => r.lag ?? 0));
  const leads = groups.filter((g) => g.leader === node.id).map((g) => g.id);
  return {
    key: node.id,
    cells: [
      h("div", { class: "inline" }, node.id, node.zone && badge(`zone ${node.zone}`), node.id === self && badge("this node")),
      nodeState(node),
      node.voter ? "voter" : "non-voter",
      leads.length === 0 ? "–" : `${leads.length === 1 ? "group" : "groups"} ${leads.join(", ")}`,
      node.reachable ? integer(lag) : "–",
      ...(groups[0]?.placement ? [diskUse(node)] : []),
      node.clients || "–",
      node.version || "–",
    ],
  };
}

/** @param {Group} group */
const groupRow = ({ id, leader, healthy, needed, replicas = [], problems = [] }) => ({
  key: String(id),
  cells: [
    h("div", { class: "inline" }, `Group ${id}`, badge(id === 0 ? "metadata" : "streams"), ...problems.map((p) => badge(p, "warn"))),
    leader || badge("none", "bad"),
    `${healthy} (needs ${needed})`,
    !leader || replicas.length === 0 ? "–" : h("div", { class: "inline" }, ...replicas.map((r) =>
      badge(`${r.name}: ${r.offline ? "offline" : integer(r.lag ?? 0)}`, r.offline ? "bad" : r.current ? "plain" : "warn"))),
  ],
});

/** @param {Visit} visit */
export function clusterView({ session, signal }) {
  const problem = h("div");
  const content = h("div", { class: "stack" });
  /** @param {Cluster} cluster */
  function show(cluster) {
    const { tone, label, text } = verdict(cluster);
    const { nodes, groups, problems = [], notes = [] } = cluster;
    const up = `${nodes.filter((n) => n.reachable).length} of ${plural(nodes.length, "node")} reachable`;
    const disk = groups[0]?.placement ? ["Disk use"] : [];
    patch(problem);
    patch(content,
      h("section", { class: `card verdict ${tone}` }, h("strong", {}, text), h("span", {}, `${label}: ${up}`)),
      ...problems.map((p) => notice("bad", sentence(p))),
      ...notes.map((n) => notice("warn", sentence(n))),
      ...nodes.flatMap((n) => (n.needed ? [notice("warn", `${n.id} cannot exit yet: ${n.needed}.`)] : [])),
      movesCard(cluster),
      placementCard(cluster),
      h("section", { class: "card" }, h("h2", {}, "Nodes"),
        table("Nodes", ["Node", "State", "Role", "Leads", "Lag (entries)", ...disk, "Client address", "Version"],
          nodes.map((n) => nodeRow(n, groups, session.node)))),
      h("section", { class: "card" }, h("h2", {}, "Raft groups"),
        table("Raft groups", ["Group", "Leader", "Healthy voters", "Follower lag (entries)"], groups.map(groupRow))));
  }
  poll(signal, () => get("cluster"), show,
    (error) => patch(problem, notice("bad", sentence(error), " The state below may be out of date.")));
  return [h("div", { class: "title" }, h("h1", {}, "Cluster")), problem, content];
}
