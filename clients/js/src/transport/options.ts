/** The options of the library's own connection. A missing one is read from the variable that its comment names. */
export interface ConnectOptions {
  /** The URLs of one or more nodes. `NATS_URL`, or else `nats://127.0.0.1:4222`. */
  servers?: string | string[] | undefined;
  /** `NATS_USER` */
  user?: string | undefined;
  /** `NATS_PASSWORD` */
  password?: string | undefined;
  /** `NATS_TOKEN` */
  token?: string | undefined;
  /** The path of a credentials file. `NATS_CREDS` */
  credsFile?: string | undefined;
  /** The path of an NKey seed. `NATS_NKEY` */
  nkeyFile?: string | undefined;
  /** The path of the certificate authority for TLS. `NATS_CA` */
  caFile?: string | undefined;
  /** The path of the client's certificate. `NATS_CERT` */
  certFile?: string | undefined;
  /** The path of that certificate's key. `NATS_KEY` */
  keyFile?: string | undefined;
  /** Starts TLS before the server's greeting, for a server with `handshake_first`. `NATS_TLS_FIRST` */
  tlsFirst?: boolean | undefined;
  /** The JetStream domain of a Holdfast that is attached to other NATS servers. `NATS_JS_DOMAIN` */
  jsDomain?: string | undefined;
  /** The prefix of reply subjects, for a user who may not subscribe to `_INBOX.>`. `NATS_INBOX_PREFIX` */
  inboxPrefix?: string | undefined;
  /** The name of the connection, and by default of its workers. */
  name?: string | undefined;
}
