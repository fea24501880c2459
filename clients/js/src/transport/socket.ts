// Opens one NATS connection to one address.
import { once } from "node:events";
import { createConnection, isIP, type Socket } from "node:net";
import { checkServerIdentity, type PeerCertificate, type TLSSocket } from "node:tls";
import * as nats from "@nats-io/transport-node";
// The package does not export this class. The build embeds the version of the lock file, so an application cannot change it.
import { NodeTransport } from "../../node_modules/@nats-io/transport-node/lib/node_transport.js";
import { natsVariable, variableHint, within } from "./transport.js";

export interface Target {
  /** An IP address with a port. */
  address: string;
  /** The server's certificate must be valid for one of these hosts. */
  names: string[];
}

export interface Connection {
  readonly nc: nats.NatsConnection;
  readonly address: string;
  readonly roundTrip: number;
  /** Includes the bytes of a message that is still arriving. */
  bytesReceived(): number;
  /** Closes the socket without waiting for its buffer, which a frozen peer never reads. */
  destroy(): void;
}

/** Adds certificates for IP addresses, and a socket that can be closed at any stage, to the transport of nats.js. */
class SocketTransport extends NodeTransport {
  #tcp: Socket | undefined;
  /** The server's error during the handshake. nats.js may report only the reset that follows it. */
  refusal: string | undefined;

  constructor(private readonly names: string[]) {
    super();
  }

  override async dial({ hostname, port }: { hostname: string; port: number }): Promise<Socket> {
    const socket = (this.#tcp = createConnection({ host: hostname, port, noDelay: true }).unref());
    await once(socket, "connect");
    return socket;
  }

  override async peekInfo(): Promise<nats.ServerInfo> {
    const info = await super.peekInfo().catch((error: Error | undefined) => {
      throw error ?? new Error("the server closed the connection");
    });
    this.#findRefusal(Buffer.concat(this.yields));
    if (this.refusal) throw new Error(this.refusal);
    return info;
  }

  override setupHandlers(): void {
    super.setupHandlers();
    this.socket.once("data", (data: Buffer) => this.#findRefusal(data));
    // CONNECT and PING share a write, because a second write to a refused connection fails before the refusal is read.
    const { socket } = this;
    socket.cork();
    setImmediate(() => socket.uncork());
  }

  override async tlsFirst(address: { hostname: string; port: number }): Promise<TLSSocket> {
    this.socket = await this.dial(address);
    return this.startTLS();
  }

  override startTLS(): Promise<TLSSocket> {
    const verify = (_: string, certificate: PeerCertificate) => {
      const errors = this.names.map((name) => checkServerIdentity(name, certificate));
      return errors.includes(undefined) ? undefined : errors[0];
    };
    const tls = { ...this.options.tls, checkServerIdentity: verify };
    this.options = { ...this.options, tls };
    this.tlsName = isIP(this.names[0]!) ? "" : this.names[0]!;
    return super.startTLS();
  }

  destroy(): void {
    this.socket?.destroy();
    this.#tcp?.destroy();
  }

  #findRefusal(data: Buffer): void {
    this.refusal ??= /^-ERR '(.*)'/m.exec(data.toString())?.[1];
  }
}

/** Calls must not overlap, because nats.js has one transport factory for the thread. */
export async function open(
  { address, names }: Target,
  options: nats.ConnectionOptions,
  timeout: number,
): Promise<Connection> {
  const transport = new SocketTransport(names);
  nats.setTransportFactory({ factory: () => transport });
  // The link reconnects and pings: nats.js would keep old credentials, and take a slow link for a dead one.
  // It also dials the announced servers. With ignoreClusterUpdates, nats.js would hide their addresses.
  const managed = {
    servers: address,
    timeout,
    reconnect: false,
    waitOnFirstConnect: () => false,
    pingInterval: 2 ** 31 - 1,
  };
  try {
    const nc = await nats.NatsConnectionImpl.connect({ ...options, ...managed });
    // The limits of the account follow the handshake, and have arrived after one more round trip.
    const roundTrip = await within(timeout, Promise.race([nc.rtt(), nc.closed()]));
    if (typeof roundTrip !== "number") throw roundTrip instanceof Error ? roundTrip : new Error("timeout");
    const { socket } = transport;
    return { nc, address, roundTrip, bytesReceived: () => socket.bytesRead, destroy: () => transport.destroy() };
  } catch (error) {
    transport.destroy();
    if (transport.refusal) throw new Error(transport.refusal, { cause: error });
    const { code = "", message, reason = message } = error as Error & { code?: string; reason?: string };
    const hint = options.tls?.handshakeFirst && natsVariable("NATS_TLS_FIRST") ? variableHint("NATS_TLS_FIRST") : "";
    if (code.startsWith("ERR_SSL"))
      throw new Error(`TLS failed: ${reason}; check the certificates and tlsFirst${hint}`, { cause: error });
    if (message !== "timeout" || !transport.socket || transport.connected || options.tls?.handshakeFirst) throw error;
    throw new Error("the server sent no greeting; it is frozen, or needs tlsFirst (NATS_TLS_FIRST)", { cause: error });
  }
}
