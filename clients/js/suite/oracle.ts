// The driver of testenv/clients/oracle. It runs each case on the engine and the test client's server, in virtual time.
import { createInterface } from "node:readline";
import "../src/runtime/context.js";
import { Holdfast, type Job, PermanentError, RetryError, StepFailedError, Transcript } from "../src/index.js";
import { FakeServer } from "../src/testing/server.js";
import { type Leases, Run } from "../src/worker/run.js";
import type { Clock } from "../src/workflow/host.js";

const MAX_RUNS = 200;

interface Node {
  op: string;
  of?: Node[];
  name: string;
  ms?: number;
  attempts?: number;
  fails?: number;
  permanent?: boolean;
  held?: boolean;
  times?: number;
  signals?: string[];
  topics?: string[];
}

interface Case {
  program: Node;
  inputs?: { at?: number; signal?: string; topic: string; value: string }[];
  faults?: { write: number; when: "before" | "after"; kind: "crash" | "stop"; down?: number }[];
  emit?: boolean;
}

class Failure extends Error {
  constructor(
    readonly seen: string,
    cause: unknown,
  ) {
    super(seen, { cause });
  }
}

function asFailure(error: unknown): Failure {
  if (error instanceof Failure) return error;
  throw error;
}

/** Interprets a program in one run. */
class Interpreter {
  constructor(
    private readonly job: Job,
    private readonly record: (e: string, fields: object) => void,
    private readonly emit: (topic: string, value: string) => void,
    private readonly work: (name: string, node: Node) => Promise<string>,
  ) {}

  async run(program: Node): Promise<string> {
    try {
      const seen = await this.#evaluate(program, "", "");
      this.record("end", { seen });
      return seen;
    } catch (error) {
      this.record("end", { seen: asFailure(error).seen });
      throw error;
    }
  }

  async #evaluate(node: Node, seen: string, suffix: string): Promise<string> {
    const { op, of = [], times = 0 } = node;
    const branches = () => of.map((branch) => this.#evaluate(branch, seen, suffix));
    switch (op) {
      case "seq":
        for (const next of of) seen = await this.#evaluate(next, seen, suffix);
        return seen;
      case "loop":
        for (let round = 0; round < times; round++) {
          seen = await this.#evaluate(of[0]!, seen, `${suffix}-${round}`);
          if (seen.endsWith("=timeout;")) break;
        }
        return seen;
      case "catch":
      case "rethrow":
      case "finally": {
        const first = await this.#evaluate(of[0]!, seen, suffix).catch(asFailure);
        if (typeof first === "string") return op === "finally" ? this.#evaluate(of[1]!, first, suffix) : first;
        seen = await this.#evaluate(of[1]!, first.seen, suffix);
        if (op === "catch") return seen;
        throw new Failure(seen, first.cause);
      }
      case "settled": {
        const outcomes = await Promise.allSettled(branches());
        return `(${outcomes.map((it) => (it.status === "fulfilled" ? it.value : asFailure(it.reason).seen)).join()})`;
      }
      case "all":
        return `(${(await Promise.all(branches())).join()})`;
      case "race":
        return Promise.race(branches());
      default:
        return this.#observe(node, node.name + suffix, seen);
    }
  }

  async #observe(node: Node, name: string, seen: string): Promise<string> {
    const see = (text = "timeout") => {
      this.record("see", { name, text });
      this.emit("see", text);
      return `${seen}${name}=${text};`;
    };
    this.record("call", { name, seen });
    try {
      return see(await this.#call(node, name));
    } catch (error) {
      const cause = error instanceof StepFailedError && error.cause;
      throw cause instanceof Error && /^e\d+$/.test(cause.message) ? new Failure(see(cause.message), error) : error;
    }
  }

  async #call(node: Node, name: string): Promise<string | undefined> {
    const { job } = this;
    const { op, attempts, signals, topics, ms = 0 } = node;
    const timeout = ms || undefined;
    if (op === "step") return job.step(name, () => this.work(name, node), { attempts, backoff: "1s" });
    if (op === "sleep") return void (await job.sleep(name, ms));
    if (op === "signal") return job.waitFor<string>(name, timeout);
    if (op === "receive") return job.receive<string>(name, topics![0]!, timeout);
    const first = await job.waitForAny<string>(name, { signals, topics, timeout });
    return first && `${first.name}:${first.value}`;
  }
}

class Simulation implements Clock {
  readonly #holdfast = new Holdfast({ logger: { warn() {}, error() {} } });
  readonly #server = (this.#holdfast.client.fake = new FakeServer(this.#holdfast.client));
  readonly #timers = new Set<{ at: number; callback: () => void }>();
  readonly #executions = new Map<string, number>();
  readonly #trace = { state: "hung", error: "", events: [] as object[] };
  /** The latest run, unless it has crashed. */
  #run: Run | undefined;
  #running = false;
  #writes = 0;
  #downUntil = 0;

  constructor(private readonly input: Case) {}

  now = () => this.#server.now;
  turn = () => new Promise<void>((resolve) => this.after(0, resolve));

  after(millis: number, callback: () => void): () => void {
    const timer = { at: this.now() + millis, callback };
    this.#timers.add(timer);
    return () => this.#timers.delete(timer);
  }

  async run(): Promise<object> {
    const server = this.#server;
    const task = this.#holdfast.queue("Q").workflow("t", (_: void, job) => this.#handle(job));
    const handle = await task.enqueue();
    const job = server.jobs[0]!;
    for (const { at = 0, signal, topic, value } of this.input.inputs ?? []) {
      this.after(at, () => void (signal ? handle.signal(signal, value) : handle.send(topic, value)));
    }
    while (this.#trace.state === "hung" && job.runs <= MAX_RUNS) {
      const [timer] = [...this.#timers].sort((a, b) => a.at - b.at);
      const start = this.#running ? Infinity : Math.max(server.dueAt(job), this.#downUntil, server.now);
      if (!timer && start === Infinity) break;
      server.now = Math.min(timer?.at ?? Infinity, start);
      if (timer?.at === server.now) {
        this.#timers.delete(timer);
        timer.callback();
      } else {
        const leases: Leases = {
          ask: (lease, headers, body) => this.#write(run, body, () => server.ask(lease, headers, body)),
          replyLate: (ack, body) => void this.#write(run, body, () => server.replyLate(ack, body)),
          progress() {},
          reportFailure() {},
        };
        const run: Run = new Run(task.definition, server.deliver(job), leases, this);
        void this.#execute(run);
      }
      await new Promise(setImmediate);
    }
    if (!this.input.emit || this.#trace.state === "hung") return this.#trace;
    const transcript = new Transcript();
    for await (const event of handle.follow()) transcript.add(event);
    return { ...this.#trace, output: transcript.lines.map(({ topic, value }) => ({ topic, value })) };
  }

  #record(e: string, fields?: object): void {
    this.#trace.events.push({ e, t: this.now(), ...fields });
  }

  #handle(job: Job): Promise<string> {
    const record = (e: string, fields: object) => this.#run?.job === job && this.#record(e, fields);
    const emit = (topic: string, value: string) => this.input.emit && job.emit(topic, value);
    const work = async (name: string, { ms, fails = 0, permanent, held }: Node) => {
      if (this.#run?.job !== job) return "";
      const count = (this.#executions.get(name) ?? 0) + 1;
      this.#executions.set(name, count);
      record("start", { name });
      emit("try", `${name}=v${count}`);
      if (ms) await new Promise<void>((resolve) => this.after(ms, resolve));
      if (count <= fails && held) throw new RetryError(`e${count}`, { after: 1, hold: "tenant" });
      if (count <= fails) throw new (permanent ? PermanentError : Error)(`e${count}`);
      return `v${count}`;
    };
    return new Interpreter(job, record, emit, work).run(this.input.program);
  }

  async #execute(run: Run): Promise<void> {
    [this.#run, this.#running] = [run, true];
    this.#record("run");
    const outcome = await run.execute();
    const { headers, body } = outcome;
    const end = () => {
      if (/^\+(ACK|DONE)/.test(body)) this.#trace.state = "done";
      else this.#trace.error = body;
      if (body.startsWith("+TERM")) this.#trace.state = "dead";
      if (this.#trace.state === "hung") void this.#server.ask(run.delivery.lease, headers, "+WPI");
      else if (this.input.emit) this.#server.finish(this.#server.jobs[0]!, outcome);
    };
    if (body) await this.#write(run, body, end);
    if (this.#run === run) this.#running = false;
  }

  async #write<Answer>(run: Run, text: string, apply: () => Answer | Promise<Answer>): Promise<Answer> {
    const silence = new Promise<never>(() => {});
    if (this.#run !== run) return silence;
    this.#writes++;
    if (!this.#survives("before")) return silence;
    this.#record("write", { text });
    const answer = apply();
    return this.#survives("after") ? answer : silence;
  }

  /** Injects the fault of this moment, if there is one. */
  #survives(moment: string): boolean {
    const fault = this.input.faults?.find(({ write, when }) => write === this.#writes && when === moment);
    if (!fault) return true;
    this.#record(fault.kind);
    this.#downUntil = this.now() + (fault.down ?? 0);
    if (fault.kind === "stop") this.#run?.drain();
    else [this.#run, this.#running] = [undefined, false];
    return fault.kind === "stop";
  }
}

async function main(): Promise<void> {
  for await (const line of createInterface({ input: process.stdin })) {
    // The jitter of retries is seeded, so that a case always has the same trace.
    let seed = 1;
    Math.random = () => (seed = (seed * 48271) % 2147483647) / 2147483647;
    console.log(JSON.stringify(await new Simulation(JSON.parse(line) as Case).run()));
  }
}

void main();
