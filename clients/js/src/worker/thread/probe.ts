// Serves /readyz and /livez from the connection thread, so that they answer while the event loop is blocked.
import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { invalid, messageOf } from "../../errors.js";
import { pause } from "../../transport/transport.js";
import { acceptPeers, type Health, peerAddress, reportToPeer } from "./peers.js";

/** How long a port may be in use without a peer behind it, because that may be starting or ending. */
const PEER_TIME = 1000;
const RETRY_PAUSE = 100;

export interface Probed extends Health {
  readonly queue: string;
}

/** The probes of one address. */
class Probe {
  readonly workers = new Set<Probed>();
  /** Resolves when this thread or a peer serves the address. */
  readonly opened: Promise<void>;
  /** It stays open without workers, so that the process is live between two of them. */
  keepOpen = false;
  readonly #closing = new AbortController();
  readonly #peers = new Map<Socket, Health[]>();
  readonly #host: string | undefined;
  readonly #port: number;
  readonly #peerAddress: string;

  constructor(address: string, family: number) {
    const [, host, port] = /^\[?(.*?)\]?:(\d+)$/.exec(address) ?? [];
    if (!port) throw new Error('give "HOST:PORT" or ":PORT"');
    this.#host = host || undefined;
    this.#port = Number(port);
    this.#peerAddress = peerAddress(family, this.#port);
    this.opened = this.#openWithin(PEER_TIME);
  }

  /** Frees the port, which a peer then takes over, or stops reporting to the peer that has it. */
  close(): void {
    this.#closing.abort();
  }

  async #openWithin(patience: number): Promise<void> {
    const end = performance.now() + patience;
    const { signal } = this.#closing;
    while (!signal.aborted) {
      try {
        return await this.#listen();
      } catch (error) {
        const inUse = (error as NodeJS.ErrnoException).code === "EADDRINUSE";
        const takeOver = () => void this.#openWithin(Infinity);
        if (inUse && (await reportToPeer(this.#peerAddress, () => this.#ownHealth(), takeOver, signal))) return;
        if (performance.now() >= end || (!inUse && patience < Infinity)) throw error;
      }
      await pause(RETRY_PAUSE);
    }
  }

  async #listen(): Promise<void> {
    const server = createServer((request, response) => this.#reply(request, response));
    server.on("error", () => {}); // A failed accept must not end the thread.
    await once(server.listen({ host: this.#host, port: this.#port, exclusive: true }), "listening");
    const { signal } = this.#closing;
    const close = () => server.close().closeAllConnections();
    if (signal.aborted) return close();
    signal.addEventListener("abort", close);
    acceptPeers(this.#peerAddress, this.#peers, signal);
  }

  #ownHealth(): Health[] {
    return [...this.workers].map(({ problem, fault }) => ({ problem, fault }));
  }

  #reply(request: IncomingMessage, response: ServerResponse): void {
    const send = (status: number, text: string) =>
      void response
        .writeHead(status, { "Content-Type": "text/plain; charset=utf-8", "X-Content-Type-Options": "nosniff" })
        .end(`${text}\n`);
    const path = request.url?.split("?", 1)[0];
    if (path !== "/readyz" && path !== "/livez") return send(404, "use /readyz or /livez");
    const workers = [this.#ownHealth(), ...this.#peers.values()].flat();
    if (path === "/readyz" && workers.length === 0) return send(503, "no worker is running");
    const causes = workers.flatMap((worker) => (path === "/readyz" ? worker.problem : worker.fault) ?? []);
    return causes.length > 0 ? send(503, causes.join("\n")) : send(200, "ok");
  }
}

/** One probe for each address, shared by the workers that name it. */
export class Probes {
  readonly #probes = new Map<string, Probe>();
  readonly #failed = new WeakSet<Probed>();

  /** @param family See `peerAddress`. */
  constructor(private readonly family: number) {}

  /** Reports on a worker during `run`. If that fails, the probes fail until its queue has a new worker. */
  async serve(
    options: { healthListen: string; keepHealthPort: boolean },
    worker: Probed,
    run: () => Promise<void>,
  ): Promise<void> {
    const probe = await this.#join(options.healthListen, worker);
    const { workers } = probe;
    probe.keepOpen ||= options.keepHealthPort;
    for (const other of workers) if (other.queue === worker.queue && this.#failed.has(other)) workers.delete(other);
    try {
      await run();
    } catch (error) {
      this.#failed.add(worker);
      throw error;
    }
    workers.delete(worker);
    if (workers.size > 0 || probe.keepOpen) return;
    this.#probes.delete(options.healthListen);
    probe.close();
  }

  async #join(address: string, worker: Probed): Promise<Probe> {
    try {
      const probe = this.#probes.get(address) ?? new Probe(address, this.family);
      this.#probes.set(address, probe);
      probe.workers.add(worker);
      await probe.opened;
      return probe;
    } catch (error) {
      this.#probes.delete(address);
      throw invalid(`healthListen needs a free address, but cannot use ${JSON.stringify(address)}: ${messageOf(error)}`);
    }
  }
}
