// Serves /readyz and /livez from the connection thread, so that they answer while the event loop is blocked.
import { once } from "node:events";
import { createServer, type Server } from "node:http";
import { invalid, messageOf } from "../errors.js";

export interface Probed {
  readonly queue: string;
  /** Why it is not ready. */
  readonly problem: string | undefined;
  /** Why it needs a restart. */
  readonly fault: string | undefined;
}

interface Listener {
  server: Server;
  listening: Promise<unknown>;
  workers: Set<Probed>;
}

function listen(address: string): Listener {
  const [, host, port] = /^\[?(.*?)\]?:(\d+)$/.exec(address) ?? [];
  if (!port) throw new Error('give "HOST:PORT" or ":PORT"');
  const workers = new Set<Probed>();
  const server = createServer((request, response) => {
    const reply = (status: number, text: string) =>
      response
        .writeHead(status, { "Content-Type": "text/plain; charset=utf-8", "X-Content-Type-Options": "nosniff" })
        .end(`${text}\n`);
    const path = request.url?.split("?", 1)[0];
    if (path !== "/readyz" && path !== "/livez") return reply(404, "use /readyz or /livez");
    const causes = [...workers].flatMap((worker) => (path === "/readyz" ? worker.problem : worker.fault) ?? []);
    return causes.length > 0 ? reply(503, causes.join("\n")) : reply(200, "ok");
  });
  server.on("error", () => {}); // A failed accept must not end the thread.
  server.listen({ host: host || undefined, port: Number(port), exclusive: true });
  return { server, workers, listening: once(server, "listening") };
}

/** One listener for each address, shared by the workers that name it. */
export class Probes {
  readonly #listeners = new Map<string, Listener>();
  readonly #failed = new WeakSet<Probed>();

  /** Reports on a worker during `run`. If that fails, the probes fail until its queue has a new worker. */
  async serve(address: string, worker: Probed, run: () => Promise<void>): Promise<void> {
    const { server, workers } = await this.#join(address, worker);
    for (const other of workers) if (other.queue === worker.queue && this.#failed.has(other)) workers.delete(other);
    try {
      await run();
    } catch (error) {
      this.#failed.add(worker);
      throw error;
    }
    workers.delete(worker);
    if (workers.size > 0) return;
    this.#listeners.delete(address);
    server.close().closeAllConnections();
  }

  async #join(address: string, worker: Probed): Promise<Listener> {
    try {
      const listener = this.#listeners.get(address) ?? listen(address);
      this.#listeners.set(address, listener);
      listener.workers.add(worker);
      await listener.listening;
      return listener;
    } catch (error) {
      this.#listeners.delete(address);
      throw invalid(`healthListen needs a free address, but cannot use ${JSON.stringify(address)}: ${messageOf(error)}`);
    }
  }
}
