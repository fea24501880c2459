// Finds the work that an exit would interrupt, whenever it has begun. Listening sockets and idle connections are none.
import { countBackgroundTimers } from "./timers.js";

const KINDS: [resource: RegExp, description: string][] = [
  [/^(Timeout|Immediate)$/, "a timer"],
  [/Req|^ConnectWrap$|WriteWrap$/, "a file or network operation"],
  [/^MessagePort$/, "a thread"],
  [/^ProcessWrap$/, "a subprocess"],
];

/** The parts of a `net.Socket` that show its use. Other handles lack them. */
interface Handle {
  server?: unknown;
  bytesRead?: number;
  bytesWritten?: number;
  remotePort?: number;
  /** The HTTP request or response that is in progress. */
  _httpMessage?: unknown;
}

/** Node has no documented list of the sockets that keep the process alive. */
const activeHandles = () => (process as { _getActiveHandles?(): Handle[] })._getActiveHandles?.() ?? [];

/** A connection of `fetch` has a parser, and keeps the process alive only during a request. */
const isFetching = (socket: Handle) => Object.getOwnPropertySymbols(socket).some((key) => key.description === "parser");

export class PendingWork {
  readonly #traffic = new WeakMap<Handle, number>();
  #firstCall: number | undefined;

  /** Describes some work that is pending now, or has used a connection since the last call. */
  find(includeSubprocesses: boolean, graceLeft: number): string | undefined {
    const waited = performance.now() - (this.#firstCall ??= performance.now());
    const active = process.getActiveResourcesInfo();
    const timers = active.filter((type) => type === "Timeout").length;
    const includeTimers = timers > 0 && timers > countBackgroundTimers(waited, graceLeft);
    const resources = active.filter((type) =>
      type === "Timeout" ? includeTimers : includeSubprocesses || type !== "ProcessWrap",
    );
    const busySockets = activeHandles().filter((handle) => this.#isBusy(handle));
    const kind = KINDS.find(([pattern]) => resources.some((type) => pattern.test(type)));
    return kind?.[1] ?? (busySockets.length > 0 ? "a connection in use" : undefined);
  }

  #isBusy(socket: Handle): boolean {
    if (socket._httpMessage) return true;
    // The requests of a load balancer's checks would otherwise keep a server alive.
    if (socket.server || !socket.remotePort) return false;
    const before = this.#traffic.get(socket);
    const bytes = (socket.bytesRead ?? 0) + (socket.bytesWritten ?? 0);
    this.#traffic.set(socket, bytes);
    return isFetching(socket) || (before !== undefined && before !== bytes);
  }
}
