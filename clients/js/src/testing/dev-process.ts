// Finds the server's binary, and runs `holdfast dev`.
import type { ChildProcessWithoutNullStreams } from "node:child_process";
import type { Socket } from "node:net";
import { HoldfastError, invalid, messageOf } from "../errors.js";
import { timers } from "../runtime/globals.js";

const SERVER_PACKAGE = "@holdfast-mq/server";
const REMEDY = `install the package ${SERVER_PACKAGE}, or set HOLDFAST_BINARY to the path of the command holdfast`;
const START_TIME = 60_000;
const STOP_TIME = 10_000;

/** Node's modules are loaded on demand, so that a bundle with the test client also runs in an edge runtime. */
function findBinary(): string {
  if (!globalThis.process?.getBuiltinModule) throw invalid("a test node needs Node, and does not run in an edge runtime");
  if (process.platform === "win32")
    throw invalid("the Holdfast server does not run on Windows; run these tests in WSL or Docker");
  if (process.env.HOLDFAST_BINARY) return process.env.HOLDFAST_BINARY;
  const { createRequire } = process.getBuiltinModule("node:module");
  // With pnpm, this library may not see the project's packages. In a monorepo, the working directory may not.
  const origins = [`${process.cwd()}/package.json`, ...(typeof __filename === "string" ? [__filename] : [])];
  for (const origin of origins) {
    const load = createRequire(origin);
    try {
      load.resolve(SERVER_PACKAGE);
    } catch {
      continue;
    }
    return (load(SERVER_PACKAGE) as { binaryPath(): string }).binaryPath();
  }
  return "holdfast";
}

/** Returns the first line of the child's output. If there is none, it throws the child's log. */
function readFirstLine(child: ChildProcessWithoutNullStreams): Promise<string> {
  return new Promise((resolve, reject) => {
    let output = "";
    let log = "";
    const keepLog = (text: string) => (log += text);
    child.stderr.setEncoding("utf8").on("data", keepLog);
    child.stdout.setEncoding("utf8").on("data", (text: string) => {
      output += text;
      if (!output.includes("\n")) return;
      child.stderr.off("data", keepLog).on("data", (text: string) => process.stderr.write(text));
      resolve(output.slice(0, output.indexOf("\n")));
    });
    child.on("error", reject);
    child.on("close", (code, signal) => reject(new Error(log.trim() || `it ended with ${signal ?? `code ${code}`}`)));
  });
}

function explainFailure(binary: string, error: unknown): HoldfastError {
  const { message = messageOf(error), syscall } = error as NodeJS.ErrnoException;
  const cause = syscall ? `${message}; ${REMEDY}` : message;
  return invalid(`the test node ${binary} did not start: ${cause}`);
}

/** A node on free ports. It exits and removes its data when its standard input closes, so also if this process is killed. */
export class DevProcess {
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #exited: Promise<unknown>;
  readonly #binary = findBinary();

  constructor() {
    const { spawn } = process.getBuiltinModule("node:child_process");
    // In a session of its own, it survives Ctrl-C until the test's workers have stopped.
    this.#child = spawn(this.#binary, ["dev", "--free-ports", "--json", "--exit-with-parent"], {
      detached: true,
      env: process.env, // Jest gives each test file a copy.
    });
    this.#exited = new Promise((resolve) => this.#child.on("exit", resolve).on("error", resolve));
  }

  /** Waits until the node takes jobs. From then on, it does not keep this process alive. */
  async ready(): Promise<{ url: string; console: string }> {
    const child = this.#child;
    const timer = timers.setTimeout(() => child.kill("SIGKILL"), START_TIME);
    try {
      const line = await readFirstLine(child);
      if (!line.startsWith("{")) throw new Error(`it printed ${JSON.stringify(line)} instead of its addresses`);
      child.unref();
      for (const pipe of [child.stdin, child.stdout, child.stderr]) (pipe as Socket).unref();
      return JSON.parse(line) as { url: string; console: string };
    } catch (error) {
      await this.stop();
      throw explainFailure(this.#binary, error);
    } finally {
      timers.clearTimeout(timer);
    }
  }

  /** Waits until the node has exited and removed its data. */
  async stop(): Promise<void> {
    const timer = timers.setTimeout(() => this.#child.kill("SIGKILL"), STOP_TIME);
    this.#child.ref();
    this.#child.stdin.destroy();
    await this.#exited;
    timers.clearTimeout(timer);
  }
}
