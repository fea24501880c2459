// The NATS connection of the thread, which is replaced whenever it ends or stops responding.
import * as nats from "@nats-io/transport-node";
import { HoldfastError, invalid, messageOf } from "../errors.js";
import { Dialer } from "./dialer.js";
import { FIRST_MESSAGE_SIZE, Flow } from "./flow.js";
import type { ConnectOptions } from "./options.js";
import { readSettings, type Settings } from "./settings.js";
import type { Connection } from "./socket.js";
import { apiPrefix, denial, inDomain, pause, type Reply, type Request, send, type Transport, within } from "./transport.js";

const PING_INTERVAL = 3000;
/** How long a connection may be silent after a ping. A worker waits longer, because it would lose the deliveries on it. */
const PATIENCE = 2000;
const WORKER_PATIENCE = 5000;
/** How long it stays after the advice to leave. A stopping node sends its last replies and closes the connection sooner. */
const LEAVE_AFTER = 1000;

export type Message = Pick<nats.Msg, "subject" | "reply" | "headers" | "data">;

export interface Inbox {
  /** Sends a request whose replies have `token` as the end of their subject. */
  request(subject: string, token: number, body: string): void;
  /** Ends the subscription, after the messages that are on their way. */
  close(): Promise<void>;
}

export interface InboxListener {
  message(message: Message): void;
  connectionChanged(): void;
  denied(error: HoldfastError): void;
}

/** What a consumer needs from the connection. */
export interface Link extends Transport {
  readonly connected: boolean;
  /** Why there is no connection. */
  readonly offline: string;
  /** Reports whether anything arrives from the server within this time. */
  ping(timeout: number): Promise<boolean>;
  /** Resolves when all that the server has sent until now has arrived, or the connection has ended. */
  flush(): Promise<void>;
  inbox(listener: InboxListener): Inbox;
}

export class NatsLink implements Link {
  readonly #dialer = new Dialer();
  #current: (Connection & { flow: Flow }) | undefined;
  #inboxPrefix: string | undefined;
  #api = "";
  #dialing: Promise<void> | undefined;
  #hasConnected = false;
  #closed = false;
  #lost = "the first connection is not established yet";
  #badSettings: string | undefined;
  #inboxes = 0;
  /** Called when the connection comes or goes, or with a subject that the server has denied. */
  readonly #watchers = new Set<(denied?: { subject: string; error: HoldfastError }) => void>();

  constructor(private readonly options: ConnectOptions) {}

  get connected(): boolean {
    return this.#current !== undefined;
  }

  get offline(): string {
    return this.#badSettings ?? this.#dialer.problem ?? this.#lost;
  }

  get messageSize(): number {
    return this.#current?.flow.messageSize ?? FIRST_MESSAGE_SIZE;
  }

  get maxPayload(): number | undefined {
    return this.#current?.nc.info?.max_payload;
  }

  async request(request: Request): Promise<Reply> {
    let transit = 0;
    if (!this.#current) {
      const [start, wait] = [performance.now(), Math.min(request.timeout, 4000)];
      await this.#ready(wait);
      transit = Math.max(performance.now() - start - wait, 0); // A blocked event loop has delayed the connection.
      request = { ...request, limit: Math.max((request.limit ?? Infinity) - (performance.now() - start - transit), 250) };
    }
    return this.#current?.flow.request(request) ?? { failure: "offline", detail: this.offline, transit };
  }

  async ping(timeout: number): Promise<boolean> {
    const end = performance.now() + timeout;
    await this.#ready(timeout).catch(() => {});
    const connection = this.#current;
    if (!connection) return false;
    const before = connection.bytesReceived();
    await within(Math.max(end - performance.now(), 250), this.flush());
    return connection.bytesReceived() > before;
  }

  async flush(): Promise<void> {
    if (this.#current) await this.#untilChange(this.#current.nc.flush());
  }

  async problem(): Promise<string | undefined> {
    await this.#ready(2000);
    if (!this.#current) return this.offline;
    return (await this.ping(2000)) ? undefined : "the server does not answer on its connection";
  }

  inbox(listener: InboxListener): Inbox {
    const prefix = nats.createInbox(this.#inboxPrefix);
    const subjects = new Set([`${prefix}.*`]);
    const live = () => (this.#current?.nc.isClosed() ? undefined : this.#current?.nc);
    const subscribe = () =>
      live()?.subscribe(`${prefix}.*`, { callback: (error, message) => void (error ?? listener.message(message)) });
    let subscription = subscribe();
    const watch = (denied?: { subject: string; error: HoldfastError }) => {
      if (denied) return void (subjects.has(denied.subject) && listener.denied(denied.error));
      subscription = subscribe();
      listener.connectionChanged();
    };
    this.#watchers.add(watch);
    this.#inboxes++;
    return {
      request: (subject, token, body) => {
        subjects.add(subject);
        live()?.publish(inDomain(subject, this.#api), body, { reply: `${prefix}.${token}` });
      },
      close: async () => {
        this.#watchers.delete(watch);
        if (subscription && !subscription.isClosed()) await within(WORKER_PATIENCE, this.#untilChange(subscription.drain()));
        subscription?.unsubscribe();
        this.#inboxes--;
      },
    };
  }

  async close(): Promise<void> {
    this.#closed = true;
    await within(1000, this.#current?.nc.close() ?? Promise.resolve());
  }

  /** Waits for a connection. Until there has been one, bad settings and rejected credentials are errors. */
  async #ready(timeout: number): Promise<void> {
    if (this.#current) return;
    if (this.#hasConnected) return this.#untilChange(pause(timeout));
    await within(timeout, (this.#dialing ??= this.#dial().finally(() => (this.#dialing = undefined))));
    if (this.#hasConnected) return;
    if (this.#badSettings) throw invalid(this.#badSettings);
    if (!this.#dialer.refused) return;
    throw new HoldfastError("permission", `${this.offline}; check the user and password, token or credentials file`);
  }

  /** Waits until `promise` settles, or the connection comes or goes. */
  #untilChange(promise: Promise<unknown>): Promise<void> {
    return new Promise((resolve) => {
      const watch = (denied?: object) => void (denied ?? done());
      const done = () => {
        this.#watchers.delete(watch);
        resolve();
      };
      this.#watchers.add(watch);
      promise.then(done, done);
    });
  }

  async #dial(): Promise<void> {
    let settings: Settings;
    try {
      settings = readSettings(this.options);
      this.#api = apiPrefix(this.options.jsDomain);
      this.#inboxPrefix = settings.nats.inboxPrefix;
      this.#badSettings = undefined;
    } catch (error) {
      this.#badSettings = `the connection options are invalid: ${messageOf(error)}`;
      return;
    }
    const connection = await this.#dialer.dial(settings);
    if (connection) this.#adopt(connection);
  }

  #adopt(connection: Connection): void {
    if (this.#closed) connection.destroy();
    else void this.#use(connection);
  }

  /** Ends a connection whose server is cut off from its cluster or about to stop, once it has a successor. */
  async #leave(connection: Connection, known: string[]): Promise<Connection | undefined> {
    const { nc, address } = connection;
    const withdrawn = known.filter((other) => !nc.info?.connect_urls?.includes(other));
    await within(LEAVE_AFTER, nc.closed());
    if (nc.isClosed()) return;
    try {
      const successor = await this.#dialer.dialInstead(readSettings(this.options), address, withdrawn);
      if (successor) connection.destroy();
      return successor;
    } catch {
      return; // the settings are invalid, which the next dial reports
    }
  }

  /** Uses a connection until it ends, and then dials until there is another. */
  async #use(connection: Connection): Promise<void> {
    const { nc, address } = connection;
    const opened = performance.now();
    let cause: string | undefined;
    let announced = nc.info?.connect_urls;
    const wire = {
      send: (request: Request) => send(nc, nats.headers, request, this.#api),
      ping: () => nc.flush(),
      bytesReceived: () => connection.bytesReceived(),
      patience: () => (this.#inboxes > 0 ? WORKER_PATIENCE : PATIENCE),
      dead() {
        cause ??= "the server does not answer";
        connection.destroy();
      },
    };
    const flow = new Flow(wire, connection.roundTrip);
    let known = announced ?? []; // as of the latest addition
    const pings = setInterval(() => {
      flow.probe();
      if (nc.info?.connect_urls?.some((other) => !known.includes(other))) known = nc.info.connect_urls;
    }, PING_INTERVAL);
    let successor: Promise<Connection | undefined> | undefined;
    this.#current = { ...connection, flow };
    this.#hasConnected = true;
    for (const watch of [...this.#watchers]) watch();

    for await (const status of nc.status()) {
      announced = nc.info?.connect_urls ?? announced;
      if (status.type === "ldm") {
        cause = "the server is cut off from its cluster, or about to stop";
        successor ??= this.#leave(connection, known);
      }
      if (status.type !== "error") continue;
      if (status.error instanceof nats.PermissionViolationError) {
        const denied = { subject: status.error.subject.replace(this.#api, () => "$JS.API."), error: denial(status.error)! };
        flow.reject(denied.subject, denied.error);
        for (const watch of [...this.#watchers]) watch(denied);
      } else {
        cause = status.error.message;
      }
    }

    clearInterval(pings);
    connection.destroy();
    this.#current = undefined;
    this.#lost = `the connection to ${address} is lost${cause ? `: ${cause}` : ""}`;
    flow.close(this.#lost);
    for (const watch of [...this.#watchers]) watch();
    const next = await successor; // dials must not overlap
    if (next) return this.#adopt(next);
    this.#dialer.lost(address, announced ?? []);
    for (let wait = performance.now() - opened < 1000; !this.connected && !this.#closed; wait = true) {
      if (wait) await pause(250 + Math.random() * 100);
      await this.#dial();
    }
  }
}
