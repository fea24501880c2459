// Lets the threads and processes of one application share the port of a probe, as the workers of node:cluster must.
//
// The thread that has the port also listens on a local socket. The others connect to that, and report their health on it.
import { once } from "node:events";
import { rmSync } from "node:fs";
import { connect, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { onAbort } from "../../runtime/abort.js";

const REPORT_INTERVAL = 200;

/** The health of one worker. */
export interface Health {
  /** Why it is not ready. */
  readonly problem: string | undefined;
  /** Why it needs a restart. */
  readonly fault: string | undefined;
}

/** Only macOS and the BSDs need a file, so a container's file system may be read-only. */
const NAMESPACE = ({ linux: "\0", win32: "\\\\.\\pipe\\" } as Record<string, string>)[process.platform];

/** @param family The ID of the process that has forked the others, or else of this one. */
export function peerAddress(family: number, port: number): string {
  const name = `holdfast-probe-${family}-${port}`;
  return NAMESPACE ? NAMESPACE + name : join(tmpdir(), name);
}

/** Keeps the last report of each connected peer in `reports`, until `signal`. If it cannot listen, peers find the port in use. */
export function acceptPeers(address: string, reports: Map<Socket, Health[]>, signal: AbortSignal): void {
  const server = createServer((socket) => {
    const unwatch = onAbort(signal, () => socket.destroy());
    socket.on("close", () => {
      unwatch();
      reports.delete(socket);
    });
    const lines = createInterface(socket).on("error", () => socket.destroy());
    lines.on("line", (line) => {
      try {
        const health = (JSON.parse(line) as Health[]).map(({ problem, fault }) => ({ problem, fault }));
        if (!socket.destroyed) reports.set(socket, health);
      } catch {
        socket.destroy();
      }
    });
  });
  try {
    if (!NAMESPACE) rmSync(address, { force: true }); // A process that was killed has left it.
    server.on("error", () => {}).listen({ path: address, exclusive: true, signal });
  } catch {
    // The probe still serves this thread.
  }
}

/** Reports to the peer that has the port, and calls `lost` when that or `signal` has ended. It returns false if there is none. */
export async function reportToPeer(
  address: string,
  read: () => Health[],
  lost: () => void,
  signal: AbortSignal,
): Promise<boolean> {
  const socket = connect({ path: address, signal }).on("error", () => {}); // A close follows.
  try {
    await once(socket, "connect");
  } catch {
    return false;
  }
  let reported = "";
  const report = () => {
    const line = `${JSON.stringify(read())}\n`;
    if (line !== reported) socket.write(line);
    reported = line;
  };
  report();
  const timer = setInterval(report, REPORT_INTERVAL);
  socket.resume().on("close", () => {
    clearInterval(timer);
    lost();
  });
  return true;
}
