import { LABELS, type Labels, labelsHeader } from "../codec/labels.js";
import { toMillis } from "../codec/options.js";
import { type Headers, toBytes } from "../codec/wire.js";
import { invalid } from "../errors.js";
import type { Duration } from "../runtime/duration.js";
import type { Task } from "./task.js";

/** The unescaped segments of a route below `/v1/queues`. */
export type LinkPath =
  | readonly [queue: string, kind: "tasks", task: string]
  | readonly [queue: string, kind: "asks", ask: string]
  | readonly [queue: string, kind: "jobs" | "ids", job: string | number]
  | readonly [queue: string, kind: "jobs" | "ids", job: string | number, part: "events"]
  | readonly [queue: string, kind: "jobs" | "ids", job: string | number, part: "signals" | "messages", name: string];

/** A longer lifetime is most likely a point in time, and would make a link that never expires. */
const MAX_SECONDS = 20 * 366 * 86_400;

type Parameter = string | readonly string[] | Labels;

const OF_REPLY = "reply reply_type echo_field redirect";
const PARAMETERS: Record<string, string> = {
  "POST tasks/*":
    "tenant wait id_header id_field id_prefix key_field headers fixed_headers body_field time_field decode " +
    "after backoff batch delay deliver_at failure_task key max_attempts max_delay on_failure priority " +
    `labels replace reuse_id timeout ttl unique ${OF_REPLY}`,
  "GET jobs/*": "tenant wait",
  "DELETE jobs/*": "tenant",
  "POST jobs/*/signals/*": `tenant value decode ${OF_REPLY}`,
  "POST jobs/*/messages/*": `tenant value decode id_header id_field id_prefix ${OF_REPLY}`,
  "POST asks/*": `tenant value decode ${OF_REPLY}`,
  "GET jobs/*/events": "tenant topics after",
};

/** Makes signed links for `holdfast http`, without a connection. Anyone who has a link can make its request until it expires. */
export class LinkSigner {
  readonly #base: string;
  readonly #secret: string;

  /**
   * @param gateway The gateway's public URL, such as `https://jobs.example.com`.
   * @param secret Its link secret. Of two that are separated by white space, the first signs. A missing one is an error.
   */
  constructor(gateway: string, secret: string | undefined) {
    if (typeof gateway !== "string" || !/^https?:\/\/(?!\/)[^\s?#@]+$/.test(gateway)) {
      throw invalid("the gateway's URL must look like https://jobs.example.com, without a login or a query");
    }
    this.#base = gateway.replace(/\/+$/, "");
    this.#secret = /\S+/.exec(secret ?? "")?.[0] ?? "";
    if (this.#secret.length < 32)
      throw invalid("the link secret needs at least 32 characters; `holdfast secret new` makes one");
  }

  /**
   * Returns a link for one request. Sign a job's links after enqueueing it, because a link does not reach a later job.
   *
   * @param query The route's parameters. `topics` and `headers` are lists, `labels` is an object, and a signal's `value` is JSON text.
   * @example await links.sign("GET", ["AGENTS", "jobs", job.seq, "events"], "1h", { topics: ["token"] })
   */
  async sign(
    method: "GET" | "POST" | "DELETE",
    path: LinkPath,
    lifetime: Duration,
    query: Readonly<Record<string, Parameter>> = {},
  ): Promise<string> {
    if (!["GET", "POST", "DELETE"].includes(method))
      throw invalid(`a link's method must be GET, POST or DELETE, not ${method}`);
    if (path.length < 3 || !["tasks", "jobs", "ids", "asks"].includes(path[1])) {
      throw invalid(
        `a link's path must be a list that begins with a queue, then "tasks", "jobs", "ids" or "asks", and a name`,
      );
    }
    const seconds = Math.floor(toMillis(lifetime, "a link's lifetime") / 1000);
    if (seconds < 1 || seconds > MAX_SECONDS) {
      throw invalid(`a link's lifetime must be from a second to 20 years, such as "1h", not ${lifetime}`);
    }
    // A Map or URLSearchParams has no keys, so the link would lack its restrictions.
    if (Symbol.iterator in Object(query)) throw invalid("a link's query must be a plain object");
    const names = Object.keys(query).sort();
    const parameters = names.map((name) => encodeParameter(name, query[name])).join("");
    checkRoute(method, path, names);
    const now = Math.floor(Date.now() / 1000);
    const target = `/v1/queues/${path.map(encodeSegment).join("/")}?${parameters}issued=${now}&expires=${now + seconds}`;

    const key = await crypto.subtle.importKey("raw", toBytes(this.#secret), { name: "HMAC", hash: "SHA-256" }, false, [
      "sign",
    ]);
    const mac = new Uint8Array(await crypto.subtle.sign("HMAC", key, toBytes(`${method} ${target}`)));
    return `${this.#base}${target}&signature=${mac.toHex()}`;
  }

  /**
   * Returns a link that enqueues jobs of a task, with that task's options. The queue must exist already.
   *
   * @param query Further parameters of the link, which override the task's options.
   * @example await links.signTask(onPush, "365d", { id_header: "X-Event-Id", reuse_id: true })
   */
  async signTask<Args, Result, Parsed>(
    task: Task<Args, Result, Parsed>,
    lifetime: Duration,
    query: Readonly<Record<string, number | boolean | Parameter>> = {},
  ): Promise<string> {
    if (!("definition" in Object(task))) throw invalid("signTask takes a task from queue.task or queue.workflow");
    if (Symbol.iterator in Object(query)) throw invalid("a link's query must be a plain object");
    const parameters = toParameters(task.definition.defaults);
    const path = [task.definition.queue.name, "tasks", task.name] as const;
    checkRoute("POST", path, Object.keys(query)); // This includes the names that are false.
    for (const [name, value] of Object.entries(query)) {
      if (value === false) parameters.delete(name);
      else parameters.set(name, value === true || typeof value === "number" ? String(value) : value);
    }
    return this.sign("POST", path, lifetime, Object.fromEntries(parameters));
  }
}

/** Rejects a link that the gateway would reject, because that would show only when somebody uses it. */
function checkRoute(method: string, path: LinkPath, names: string[]): void {
  const parts = path.slice(1).map((part, i) => (i % 2 ? "*" : i === 0 && part === "ids" ? "jobs" : part));
  const route = `${method} ${parts.join("/")}`;
  const known = PARAMETERS[route]?.split(" ").concat("ignore_parameters");
  if (!known) throw invalid(`the gateway has no route ${route}; its routes are ${Object.keys(PARAMETERS).join(", ")}`);
  const unknown = names.find((name) => !known.includes(name));
  if (unknown !== undefined) throw invalid(`a link for ${route} has no parameter ${unknown}; it takes ${known.join(", ")}`);
}

/** Returns the parameters with which the gateway sets these headers, such as max_attempts for Holdfast-Max-Attempts. */
function toParameters(headers: Headers): Map<string, Parameter> {
  const parameters = new Map<string, Parameter>();
  const ownHeaders: Headers = {};
  for (const [name, value] of Object.entries(headers)) {
    const option = /^(?:x-holdfast|holdfast|nats)-(.+)/.exec(name.toLowerCase())?.[1];
    if (option) parameters.set(option.replaceAll("-", "_"), value);
    else ownHeaders[name] = value;
  }
  if (parameters.has("id"))
    throw invalid("all jobs of the link would have the task's ID; remove it, and give id_field or id_header");
  if (Object.keys(ownHeaders).length > 0) parameters.set("fixed_headers", JSON.stringify(ownHeaders));
  return parameters;
}

function encodeSegment(segment: unknown): string {
  if (Number.isSafeInteger(segment)) return String(segment);
  if (typeof segment === "string" && !["", ".", ".."].includes(segment)) return encode(segment);
  throw invalid(`a link's path cannot have the segment "${String(segment)}"`);
}

function encodeParameter(name: string, value: unknown): string {
  if (["issued", "expires", "signature"].includes(name))
    throw invalid(`the signer sets the parameter ${name}; leave it out`);
  if (name === "labels" && typeof value === "object") value = labelsHeader(value as Labels)[LABELS];
  const isList = name === "topics" || name === "headers";
  const values: unknown[] = isList ? [value].flat() : [value];
  if (values.length === 0 || values.some((text) => typeof text !== "string" || text === "")) {
    throw invalid(`the link's parameter ${name} is empty or no string; give it as text, or leave it out`);
  }
  if (isList && values.join("").includes(","))
    throw invalid(`a name in the link's ${name} has a comma; give a list of names`);
  return `${encode(name)}=${encode(values.join(","))}&`;
}

/** Leaves only the characters that no browser or proxy encodes. */
function encode(text: string): string {
  if (/\p{Surrogate}/u.test(text)) throw invalid("a link's path and query must be valid Unicode");
  return encodeURIComponent(text).replace(/[!'()*]/g, (mark) => `%${toBytes(mark).toHex().toUpperCase()}`);
}
