// The NATS connection of the thread.
import { readFileSync } from "node:fs";
import * as nats from "@nats-io/transport-node";
import { HoldfastError, invalid, messageOf } from "../errors.js";
import { denial, type Reply, type Request, send, type Transport, within } from "../transport.js";
import type { ConnectOptions } from "./protocol.js";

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
  ping(timeout: number): Promise<boolean>;
  inbox(listener: InboxListener): Inbox;
}

function toNatsOptions(options: ConnectOptions): nats.NodeConnectionOptions {
  const setting = (value: string | undefined, variable: string) => value ?? (process.env[variable] || undefined);
  const file = (path: string | undefined, variable: string) => {
    const name = setting(path, variable);
    return name === undefined ? undefined : readFileSync(name);
  };
  const urls = [options.servers ?? setting(undefined, "NATS_URL") ?? "127.0.0.1"]
    .flat()
    .flatMap((list) => list.split(","))
    .map((url) => new URL(url.includes("://") ? url.trim() : `nats://${url.trim()}`));
  if (urls.some((url) => url.protocol.startsWith("ws"))) throw new Error("for a WebSocket, use the option connection");
  // nats.js ignores credentials in a URL.
  const login = urls.find((url) => url.username);
  const [name, secret] = [login?.username, login?.password].map((part) => (part ? decodeURIComponent(part) : undefined));
  const creds = file(options.credsFile, "NATS_CREDS");
  const seed = file(options.nkeyFile, "NATS_NKEY")
    ?.toString()
    .match(/^\s*(SU[A-Z2-7]+)\s*$/m)?.[1];
  if (!seed && setting(options.nkeyFile, "NATS_NKEY")) throw new Error("the NKey file has no user seed");
  const [ca, cert, key] = [
    file(options.caFile, "NATS_CA"),
    file(options.certFile, "NATS_CERT"),
    file(options.keyFile, "NATS_KEY"),
  ].map((content) => content?.toString());
  return {
    servers: urls.map((url) => url.host),
    name: options.name,
    user: setting(options.user, "NATS_USER") ?? (secret && name),
    pass: setting(options.password, "NATS_PASSWORD") ?? secret,
    token: setting(options.token, "NATS_TOKEN") ?? (secret ? undefined : name),
    authenticator: creds ? nats.credsAuthenticator(creds) : seed ? nats.nkeyAuthenticator(Buffer.from(seed)) : undefined,
    tls: (ca ?? cert ?? urls.some((url) => url.protocol === "tls:")) ? { ca, cert, key } : undefined,
    inboxPrefix: setting(options.inboxPrefix, "NATS_INBOX_PREFIX"),
    timeout: 5000,
    pingInterval: 5000,
    maxReconnectAttempts: -1,
    reconnectTimeWait: 250,
    reconnectJitterTLS: 250,
    ignoreAuthErrorAbort: true,
    noAsyncTraces: true,
  };
}

export class NatsLink implements Link {
  connected = false;
  #nc: nats.NatsConnection | undefined;
  #inboxPrefix: string | undefined;
  #dialing: Promise<void> | undefined;
  #offline = "not connected yet";
  /** Called when the connection comes or goes, or with an error that the server has sent. */
  readonly #watchers = new Set<(error?: Error) => void>();

  constructor(private readonly options: ConnectOptions) {}

  async request(request: Request): Promise<Reply> {
    if (!this.connected) {
      const start = performance.now();
      if (!(await this.#ready(Math.min(request.timeout, 4000)))) return { failure: "offline", detail: this.#offline };
      request = { ...request, timeout: Math.max(request.timeout - (performance.now() - start), 250) };
    }
    return (
      (await this.#untilChange(send(this.#nc!, nats.headers, request))) ?? { failure: "no_reply", detail: this.#offline }
    );
  }

  async ping(timeout: number): Promise<boolean> {
    const pong = async () => (await this.#ready(timeout)) && (await this.#nc!.rtt()) >= 0;
    return (await within(timeout, pong()).catch(() => false)) ?? false;
  }

  async problem(): Promise<string | undefined> {
    if (!(await this.#ready(2000))) return this.#offline;
    return (await this.ping(2000)) ? undefined : "the server does not answer";
  }

  inbox(listener: InboxListener): Inbox {
    const nc = this.#nc!;
    const prefix = nats.createInbox(this.#inboxPrefix);
    const subjects = new Set([`${prefix}.*`]);
    const watch = (error?: Error) => {
      if (!error) listener.connectionChanged();
      else if (error instanceof nats.PermissionViolationError && subjects.has(error.subject))
        listener.denied(denial(error)!);
    };
    this.#watchers.add(watch);
    const subscription = nc.subscribe(`${prefix}.*`, {
      callback: (error, message) => void (error ?? listener.message(message)),
    });
    return {
      request(subject, token, body) {
        subjects.add(subject);
        nc.publish(subject, body, { reply: `${prefix}.${token}` });
      },
      close: async () => {
        this.#watchers.delete(watch);
        if (this.connected && !subscription.isClosed()) await within(2000, subscription.drain());
        subscription.unsubscribe();
      },
    };
  }

  async close(): Promise<void> {
    await within(1000, this.#nc?.close() ?? Promise.resolve());
  }

  /** Waits for a connection. Once there has been one, nats.js reconnects. */
  async #ready(timeout: number): Promise<boolean> {
    if (this.connected) return true;
    if (this.#nc) await this.#untilChange(new Promise((resolve) => setTimeout(resolve, timeout)));
    else await within(timeout, (this.#dialing ??= this.#dial().finally(() => (this.#dialing = undefined))));
    return this.connected;
  }

  /** Returns the value of `promise`, or nothing if the connection comes or goes first. */
  #untilChange<T>(promise: Promise<T>): Promise<T | undefined> {
    return new Promise((resolve, reject) => {
      const watch = (error?: Error) => void (error ?? resolve(undefined));
      this.#watchers.add(watch);
      void promise.then(resolve, reject).finally(() => this.#watchers.delete(watch));
    });
  }

  async #dial(): Promise<void> {
    let options: nats.NodeConnectionOptions;
    try {
      options = toNatsOptions(this.options);
      nats.createInbox((this.#inboxPrefix = options.inboxPrefix));
    } catch (error) {
      throw invalid(`the connection options are invalid: ${messageOf(error)}`);
    }
    const servers = String(options.servers);
    try {
      this.#nc = await nats.connect(options);
    } catch (error) {
      this.#offline = `cannot connect to ${servers}: ${messageOf(error)}`;
      if (!(error instanceof nats.AuthorizationError)) return;
      throw new HoldfastError("permission", `${this.#offline}; check the user and password, token or credentials file`);
    }
    this.connected = true;
    void this.#watch(this.#nc);
  }

  async #watch(nc: nats.NatsConnection): Promise<void> {
    for await (const status of nc.status()) {
      if (status.type === "disconnect") this.#offline = `the connection to ${status.server} is lost`;
      if (status.type === "error" && !this.connected) this.#offline = `cannot reconnect: ${status.error.message}`;
      if (status.type === "disconnect" || status.type === "reconnect") this.connected = status.type === "reconnect";
      else if (status.type !== "error") continue;
      for (const watch of [...this.#watchers]) watch(status.type === "error" ? status.error : undefined);
    }
  }
}
