// The frame of the console: signing in, the header, and which view the address selects.

import { access, get, token, Unauthorized } from "./api.js";
import { batchView } from "./batch.js";
import { clusterView, verdict } from "./cluster.js";
import { closeDialog } from "./dialog.js";
import { h, patch } from "./dom.js";
import { findForm, findView } from "./find.js";
import { sentence } from "./format.js";
import { jobView } from "./job.js";
import { poll } from "./poll.js";
import { queueView } from "./queue.js";
import { queuesView } from "./queues.js";
import { badge, button, name, notice } from "./widgets.js";

/** @import { Session } from "./types.js" */

const header = /** @type {HTMLElement} */ (document.querySelector("header"));
const main = /** @type {HTMLElement} */ (document.querySelector("main"));
const views = new Map([["#/cluster", clusterView], ["#/queue", queueView], ["#/job", jobView], ["#/batch", batchView], ["#/find", findView]]);

/** Ends when the user is signed out. */
let signedIn = new AbortController();
/** Ends when the user leaves the current view. */
let visit = new AbortController();

const brand = () => h("span", { class: "brand" }, h("img", { src: "console/web/icon.svg", alt: "" }), h("span", {}, "Holdfast"));

/** @param {...HTMLElement} content */
function leave(...content) {
  signedIn.abort();
  visit.abort();
  closeDialog();
  header.replaceChildren(brand());
  main.replaceChildren(...content);
}

function askForToken() {
  const rejected = token.get() !== null;
  token.clear();
  const input = h("input", { type: "password", required: true, autocomplete: "current-password" });
  /** @param {Event} event */
  function onsubmit(event) {
    event.preventDefault();
    token.set(input.value.trim());
    void start();
  }
  const exposed = !isSecureContext;
  leave(h("form", { class: "card sign-in", onsubmit },
    h("h1", {}, "Sign in"),
    h("p", {}, "Enter the token from this node's ", h("code", {}, "--admin-token-file"),
      ", or its read-only token. It is kept until you close this tab."),
    exposed && notice("warn", "This connection is not encrypted. Start the node with --admin-tls-cert to protect the token."),
    rejected && notice("bad", "The node rejected the token."),
    h("label", {}, "Admin token", input),
    h("button", { class: "primary" }, "Sign in")));
  input.focus();
}

/**
 * @param {Session} session
 * @param {HTMLElement} nav
 */
function route(session, nav) {
  visit.abort();
  visit = new AbortController();
  closeDialog();
  const [path] = location.hash.split("?");
  const view = views.get(path) ?? queuesView;
  main.replaceChildren(...view({ session, params: new URLSearchParams(location.hash.slice(path.length)), signal: visit.signal }));
  if (access.readOnly) {
    main.prepend(notice("plain", "This token is read-only.", access.hidesPayloads && " Payloads, results, errors, output and saved state are hidden, " +
      "unless the nodes are started with --admin-hide-payloads=false.",
      !session.user && " To change anything, sign in with the admin token."));
  }
  patch(nav,
    h("a", { href: "#/", "aria-current": view !== clusterView && "page" }, "Queues"),
    h("a", { href: "#/cluster", "aria-current": view === clusterView && "page" }, "Cluster"));
  const heading = /** @type {HTMLElement} */ (main.querySelector("h1"));
  document.title = `${heading.textContent} · Holdfast`;
  heading.tabIndex = -1;
  heading.focus();
}

/** @param {Session} session */
function enter(session) {
  leave();
  access.readOnly = Boolean(session.read_only);
  access.hidesPayloads = Boolean(session.hides_payloads);
  signedIn = new AbortController();
  const { signal } = signedIn;
  const nav = h("nav", { "aria-label": "Main" });
  const health = h("a", { href: "#/cluster", class: "health" });
  const signOut = button("Sign out", () => {
    token.clear();
    askForToken();
  }, { class: "link" });
  header.append(nav, session.locked ? "" : findForm(), h("span", { class: "node muted", title: `Holdfast ${session.version}` },
    session.user && name(session.user), session.user && " on ", session.node), health);
  if (token.get() !== null) header.append(signOut);
  poll(signal, () => get("cluster").then(verdict), ({ label, tone }) => patch(health, badge(label, tone)),
    () => patch(health, badge("Disconnected", "bad")));
  addEventListener("hashchange", () => route(session, nav), { signal });
  addEventListener("unauthorized", askForToken, { signal });
  route(session, nav);
}

async function start() {
  try {
    enter(await get("session"));
  } catch (error) {
    if (error instanceof Unauthorized) askForToken();
    else leave(notice("bad", sentence(error), " ", button("Try again", start)));
  }
}

void start();
