// The page needs no library: EventSource reconnects, and continues after the last event that it has received.
import type { Review } from "./server.js";

type Line = { position: number; topic: string; step?: string; value: unknown };

const form = document.querySelector("form")!;
const draft = document.querySelector("blockquote")!;
const decision = document.querySelector("fieldset")!;
const status = document.querySelector("output")!;
let source: EventSource | undefined;
let retry: number | undefined;

function follow(link: string, failures = 0): void {
  source?.close();
  clearTimeout(retry);
  const events = new EventSource(link);
  source = events;
  let lines: Line[] = [];
  let review: Review | undefined;

  function show(current: Line[]): void {
    lines = current;
    // The review has the whole draft, so nobody approves a text that lacks a token.
    review = lines.find((line) => line.topic === "review")?.value as Review | undefined;
    draft.textContent = review?.draft ?? lines.map((line) => line.value).join("");
    decision.disabled = !review;
    status.value = review ? "Waiting for your decision." : "Writing…";
  }

  events.onopen = () => {
    failures = 0;
    show(lines);
  };
  events.onmessage = ({ data }) => show([...lines, JSON.parse(data) as Line]);
  events.addEventListener("reset", () => show([]));
  events.addEventListener("void", ({ data }) => {
    const { from, step, all } = JSON.parse(data) as { from: number; step?: string; all?: boolean };
    show(lines.filter((line) => line.position < from || (!all && line.step !== step)));
  });
  events.addEventListener("end", ({ data }) => {
    const { state, result } = JSON.parse(data) as { state: string; result?: string };
    events.close();
    decision.disabled = true;
    status.value = result ?? `The job is ${state}.`;
  });
  events.onerror = () => {
    status.value = "Reconnecting…";
    if (events.readyState !== EventSource.CLOSED) return;
    // EventSource gives up after an error status, such as a proxy's 502.
    if (failures < 5) retry = window.setTimeout(() => follow(link, failures + 1), 1000 * 2 ** failures);
    else status.value = "The link has expired, or the gateway is down.";
  };

  decision.disabled = true;
  for (const choice of ["approve", "discard"] as const) {
    document.getElementById(choice)!.onclick = () => post(review![choice]).catch(report);
  }
}

async function post(url: string, body?: string): Promise<string> {
  const response = await fetch(url, { method: "POST", body });
  if (!response.ok) throw new Error(await response.text());
  return response.text();
}

function report(error: Error): void {
  status.value = `Please try again. ${error.message}`;
}

async function start(): Promise<void> {
  const link = await post("/posts", form.querySelector("input")!.value);
  sessionStorage.setItem("link", link);
  follow(link);
}

form.onsubmit = (event) => {
  event.preventDefault();
  start().catch(report);
};

const saved = sessionStorage.getItem("link");
if (saved) follow(saved);
