// Reads the connection's options, variables and files. It runs for each connect, so renewed files take effect.
import { readFileSync } from "node:fs";
import * as nats from "@nats-io/transport-node";
import type { ConnectOptions } from "./options.js";
import { natsVariable } from "./transport.js";

export interface Settings {
  urls: URL[];
  nats: nats.NodeConnectionOptions;
}

const setting = (value: string | undefined, variable: string) => value ?? natsVariable(variable);

/** The nodes' token file has a second line during a rotation. */
const tokenVariable = () => natsVariable("NATS_TOKEN")?.split("\n")[0]?.trim();

function file(path: string | undefined, variable: string): Buffer | undefined {
  const name = setting(path, variable);
  return name === undefined ? undefined : readFileSync(name);
}

function flag(variable: "NATS_TLS_FIRST"): boolean {
  const text = natsVariable(variable) || "false";
  if (!/^(true|1|false|0)$/i.test(text)) throw new Error(`${variable} must be true or false, not ${JSON.stringify(text)}`);
  return /^(true|1)$/i.test(text);
}

export const toUrl = (url: string) => new URL(url.includes("://") ? url.trim() : `nats://${url.trim()}`);

export function readSettings(options: ConnectOptions): Settings {
  const lists = [options.servers ?? setting(undefined, "NATS_URL") ?? []].flat();
  const urls = (lists.length > 0 ? lists : ["127.0.0.1"]).flatMap((list) => list.split(",")).map(toUrl);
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
  const handshakeFirst = options.tlsFirst ?? flag("NATS_TLS_FIRST");
  const secure = handshakeFirst || (ca ?? cert) !== undefined || urls.some((url) => url.protocol === "tls:");
  const inboxPrefix = setting(options.inboxPrefix, "NATS_INBOX_PREFIX");
  nats.createInbox(inboxPrefix); // Validates it.
  return {
    urls,
    nats: {
      name: options.name,
      user: setting(options.user, "NATS_USER") ?? (secret && name),
      pass: setting(options.password, "NATS_PASSWORD") ?? secret,
      token: options.token ?? tokenVariable() ?? (secret ? undefined : name),
      authenticator: creds ? nats.credsAuthenticator(creds) : seed ? nats.nkeyAuthenticator(Buffer.from(seed)) : undefined,
      tls: secure ? { ca, cert, key, handshakeFirst } : undefined,
      inboxPrefix,
      noAsyncTraces: true,
    },
  };
}
