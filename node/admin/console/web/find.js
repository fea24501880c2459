// The search for a job by its ID, in all queues.

import { get } from "./api.js";
import { errorLine, jobLink, situation, stateBadge } from "./describe.js";
import { h, patch } from "./dom.js";
import { integer, plural, sentence } from "./format.js";
import { address, badge, button, empty, isOpen, name, notice } from "./widgets.js";

/** @import { Match, Matches, Visit } from "./types.js" */

/** The field in the header. */
export function findForm() {
  const input = h("input", {
    name: "id", required: true, maxlength: "255", placeholder: "Find a job by ID", "aria-label": "Find a job by ID",
    autocomplete: "off", autocapitalize: "off", spellcheck: "false", enterkeyhint: "search",
  });
  /** @param {Event} event */
  function onsubmit(event) {
    event.preventDefault();
    const hash = `#/find?${new URLSearchParams({ id: input.value.trim() })}`;
    if (location.hash === hash) dispatchEvent(new Event("hashchange"));
    else location.hash = hash;
  }
  return h("form", { class: "find", onsubmit }, input);
}

/** @param {Match} match */
const keyOf = ({ account, stream, seq }) => JSON.stringify([account, stream, seq]);

/** @param {Match} match */
function item(match) {
  const { account, stream, job } = match;
  return job && h("li", { "data-key": keyOf(match) },
    h("div", { class: "inline" }, h("strong", {}, jobLink(match, match.seq, h("span", {}, name(match.subject), ` #${match.seq}`))), stateBadge(job),
      account !== "$G" && badge(`account ${account}`)),
    errorLine(match, match),
    h("p", { class: "facts" }, h("span", {}, "Queue ", h("a", { href: address("queue", match) }, name(stream))),
      job.tenant && h("span", {}, "Tenant ", name(job.tenant)), h("span", {}, ...situation(match, job))));
}

/** @param {Visit} visit */
export function findView({ params, signal }) {
  const id = params.get("id") ?? "";
  const [problem, content] = [h("div"), h("section", { class: "card", "aria-label": "Jobs with this ID" }, empty("Searching…"))];
  /** @type {Map<string, Match>} */
  const found = new Map();
  /** @type {Matches | undefined} */
  let last;
  /** The queues that could not be searched, and why. */
  let [missed, why] = [0, ""];
  let running = false;

  function show() {
    if (!last) return;
    const { next, indexed, queues } = last;
    patch(problem, missed > 0 && notice("bad", `Not searched: ${plural(missed, "stream")}. ${sentence(why)}`));
    const status = !indexed ? `Searching ${plural(queues, "queue")}…` : running ? "Reading dead letters and stored jobs…"
      : "Older dead letters, queues without a history and old message IDs are not indexed.";
    patch(content,
      found.size > 0 ? h("ol", { class: "messages" }, ...[...found.values()].map(item))
        : empty(`No job has this ID${next ? " so far" : ""}`,
          !next && `All ${integer(queues)} job queues were searched. An ID must match exactly, and a job that is done is found while its record is in the history.`),
      next && h("div", { class: "pager" }, h("span", {}, status),
        running ? button("Stop", () => ((running = false), show())) : button("Search further", () => search(() => true))));
  }

  /** @param {(page: Matches) => boolean} continues */
  async function search(continues) {
    running = true;
    try {
      do {
        show();
        const from = last?.next ?? "";
        const page = await get("find", { id, from });
        if (signal.aborted || from !== (last?.next ?? "")) return; // a second search has overtaken this one
        last = page;
        for (const match of page.matches) if (!found.has(keyOf(match))) found.set(keyOf(match), match);
        missed += page.missed;
        why ||= page.problem ?? "";
      } while (running && last.next && continues(last));
      running = false;
      show();
    } catch (error) {
      running = false;
      patch(content);
      show();
      patch(problem, notice("bad", sentence(error), " ", button("Try again", () => search(continues))));
    }
  }

  void search((page) => !page.indexed).then(() => {
    const [only, ...others] = found.values();
    const unique = only && others.length === 0 && missed === 0 && last?.indexed;
    if (unique && isOpen("find", params, signal)) location.replace(address("job", only, { seq: only.seq }));
  });
  return [h("div", {}, h("a", { href: "#/", class: "back" }, "All queues"), h("h1", {}, "Jobs with the ID ", name(id))), problem, content];
}
