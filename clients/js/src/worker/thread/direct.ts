// A link in the application's own thread. It saves the start of a thread, and two thread switches per request.
import { performance, setImmediate, TextDecoder, TextEncoder } from "../../runtime/globals.js";
import { platform } from "../../runtime/platform.js";
import type { NatsLink } from "../../transport/link.js";
import type { Call, ThreadData } from "./protocol.js";
import { linkSource } from "./source.js";

const { setTimeout, setInterval, clearTimeout, clearInterval } = process.getBuiltinModule("node:timers");

/** The link's timers ignore fake ones, and keep no process alive. After a blocked event loop, they let the replies go first. */
const globals = {
  setTimeout: (work: () => void, millis: number) => setTimeout(() => setImmediate(work), millis).unref(),
  setInterval: (work: () => void, millis: number) => setInterval(() => setImmediate(work), millis).unref(),
  queueMicrotask: (work: () => void) => void Promise.resolve().then(work),
  ...{ clearTimeout, clearInterval, setImmediate, performance, TextEncoder, TextDecoder },
};

export class DirectLink {
  readonly openCalls = new Set<number>();
  /** Keeps the process alive while a call is open. A shutdown waits for it as for a thread. */
  readonly #port = new (process.getBuiltinModule("node:worker_threads").MessageChannel)().port1;
  readonly link: NatsLink;

  /** Like a thread, each link has its own nats.js and its own variables, and runs outside Jest's sandbox. */
  constructor({ options, env }: ThreadData) {
    const module = { exports: {} as { NatsLink: typeof NatsLink } };
    const realm = { ...globals, crypto: process.getBuiltinModule("node:crypto"), process: { env } };
    const scope = { ...globals, globalThis: realm, module, require: (name: string) => process.getBuiltinModule(name) };
    const load = process.getBuiltinModule("node:vm").compileFunction(linkSource, Object.keys(scope));
    Reflect.apply(load, undefined, Object.values(scope));
    this.link = new module.exports.NatsLink(options);
  }

  /** The connection outlives the call that opens it, so it must not get that call's context. */
  begin(id: number, call: Extract<Call, { op: "request" | "problem" }>): Promise<unknown> {
    this.openCalls.add(id);
    this.#port.ref();
    if (call.op === "problem") return platform.inFreshContext!(() => this.link.problem());
    const { buffer, byteOffset, length } = call.request.data;
    const data = Buffer.from(buffer, byteOffset, length); // nats.js rejects the arrays of Jest's sandbox.
    return platform.inFreshContext!(() => this.link.request({ ...call.request, data }));
  }

  end(id: number): void {
    if (this.openCalls.delete(id) && this.openCalls.size === 0) this.#port.unref();
  }

  close(): Promise<void> {
    this.openCalls.clear();
    this.#port.ref();
    return this.link.close().finally(() => this.#port.close());
  }
}
