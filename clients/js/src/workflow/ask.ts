// One call of `job.ask` in a workflow.
import { fromJson, type Schema, validate } from "../codec/json.js";
import { acceptedKinds, type JsonKind } from "../codec/kinds.js";
import { checkOptions, orNow, toMillis } from "../codec/options.js";
import { answerShape } from "../codec/shape.js";
import { messageOf } from "../errors.js";
import type { Duration } from "../runtime/duration.js";
import { randomUUID } from "../runtime/globals.js";
import type { Engine } from "./engine.js";
import type { Saved } from "./history.js";
import type { Host } from "./host.js";
import type { Entry, Journal, WaitEvent } from "./journal.js";
import { decodeInput, quarantine } from "./quarantine.js";
import { Unreadable } from "./unreadable.js";

export interface AskSettings {
  timeout?: Duration | undefined;
  schema?: Schema<unknown, unknown> | undefined;
  /** Gets the entry that has opened the ask. */
  notify?: ((opened: Saved) => unknown) | undefined;
}

const BOOLEAN: Schema<unknown, boolean> = {
  "~standard": {
    validate: (value) =>
      typeof value === "boolean"
        ? { value }
        : { issues: [{ message: "it must be true or false, unless the ask has a schema" }] },
  },
};

export class AskCall {
  #reopened = () => {};

  constructor(
    private readonly engine: Engine,
    private readonly journal: Journal,
    private readonly host: Host,
    private readonly name: string,
    private readonly settings: AskSettings,
  ) {}

  /** Saves a new ask with this question, and then calls `opened`. */
  open(question: string, opened: () => void): void {
    const { engine, name, host } = this;
    const { timeout, schema } = this.settings;
    const ms = timeout === undefined ? undefined : toMillis(orNow(timeout), "its timeout", (text) => host.warn(text));
    const ask = `${host.seq}-${randomUUID().replaceAll("-", "")}`;
    engine.prepare(name, async () => {
      const shape = schema && answerShape(schema);
      const head = { kind: "ask", name, state: "waiting", ask, ms, accepts: this.#accepts(), shape } as const;
      await engine.saveAndWait(head, question, { asks: [{ id: ask, state: "open" }] });
      opened();
    })();
  }

  checkSettings(): void {
    checkOptions(this.settings, ["timeout", "notify", "schema"]);
    const { notify, schema } = this.settings;
    if (notify !== undefined && typeof notify !== "function") throw new TypeError("notify must be a function");
    if (schema !== undefined && !("~standard" in Object(schema)))
      throw new TypeError("schema must be a Standard Schema, such as z.boolean()");
  }

  /** Resolves when the next answer is quarantined, which ends the wait. */
  quarantined(): Promise<void> {
    return new Promise((resolve) => (this.#reopened = resolve));
  }

  /** Waits for an answer or the timeout. Either ends the retries of `notify`. */
  wait(): void {
    this.#listen(undefined);
  }

  /** Stops waiting during a try of `notify`, so that the code after the ask never runs beside that. */
  pause(): void {
    this.engine.removeWait(this.name);
  }

  /** Saves the final failure of `notify`, unless an answer is stored. A wait of no time decides that on the server. */
  failUnlessAnswered(failure: Entry): void {
    if (this.engine.awaitsAsk(this.name)) this.#listen(failure);
    else this.engine.save(failure);
  }

  #listen(failure: Entry | undefined): void {
    const { name, engine } = this;
    const { history } = this.journal;
    const id = history.calls.get(name)!.ask!;
    const quarantined = (error?: unknown) => {
      if (error) return;
      this.#reopened();
      engine.stir();
    };
    const ended = async (event: WaitEvent) => {
      if (failure && event.type === "timeout") return [failure];
      engine.drop(history.notifyStep(name));
      return [await this.#toEntry(id, event, quarantined)];
    };
    engine.wait({ wait: { name, ask: id, timeout: failure && 0 }, ended });
    engine.markRecent(name);
  }

  /** Returns what the handler gets. */
  async read({ state, value }: Saved): Promise<unknown> {
    if (state === "timeout") return undefined;
    return this.#decode(value).catch((error: unknown) => {
      throw new Unreadable(messageOf(error));
    });
  }

  #accepts(): JsonKind[] | undefined {
    const { schema } = this.settings;
    return schema ? acceptedKinds(schema) : ["boolean"];
  }

  async #decode(json: string): Promise<unknown> {
    const { schema = BOOLEAN } = this.settings;
    const what = `the answer to "${this.name}"`;
    const value = fromJson(json, what) ?? null;
    return await validate(schema, value, what);
  }

  /** Returns the outcome. An answer that does not decode is quarantined instead, and the ask takes another. */
  async #toEntry(id: string, { type, value = "" }: WaitEvent, quarantined: Entry["settled"]): Promise<Entry> {
    const { name, host } = this;
    if (type === "timeout")
      return { head: { kind: "ask", name, state: "timeout" }, effects: { asks: [{ id, state: "closed" }] } };
    try {
      const json = decodeInput(value);
      await this.#decode(json);
      const effects = { asks: [{ id, state: "answered" } as const] };
      return { head: { kind: "ask", name, state: "done", ask: id }, value: json, effects };
    } catch (error) {
      host.warn("an answer does not fit its ask, and is quarantined in its job's timeline; answer again");
      const entry = quarantine({ name, ask: id }, value, host.errorFields.mask(messageOf(error)));
      return { ...entry, effects: { asks: [{ id, state: "rejected", accepts: this.#accepts() }] }, settled: quarantined };
    }
  }
}
