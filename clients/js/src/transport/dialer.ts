// Chooses the address of the next connection, and explains why there is none.
import { lookup } from "node:dns/promises";
import { isIP, isIPv6 } from "node:net";
import { messageOf } from "../errors.js";
import { type Settings, toUrl } from "./settings.js";
import { type Connection, open, type Target } from "./socket.js";

/** The time for a handshake. It is short in the first round, so that a frozen node does not delay the others. */
const FIRST_TIMEOUT = 2000;
const TIMEOUT = 5000;
/** How long a round tries announced addresses, which may be unreachable, before it returns to the configured ones. */
const ANNOUNCED_TIME = 1000;
const START_HINT = "; check NATS_URL, or start a node with `holdfast dev` (throwaway) or `holdfast serve`";

const hostOf = (url: URL) => url.hostname.replace(/^\[|\]$/g, "");

export class Dialer {
  /** The last error of each address since the last connection. */
  readonly #errors = new Map<string, string>();
  readonly #failedAt = new Map<string, number>();
  #announced: string[] = [];
  #rounds = 0;
  #hasConnected = false;

  /** Each address with its error, if any has failed. */
  get problem(): string | undefined {
    const errors = [...this.#errors].map(([address, error]) => `${address}: ${error}`).sort();
    if (errors.length === 0) return undefined;
    const causes = errors.join("; ");
    const mayLackServer = !this.#hasConnected && !this.refused && /refused/i.test(causes);
    return `cannot connect to ${causes}${mayLackServer ? START_HINT : ""}`;
  }

  /** Whether a server has rejected the credentials. */
  get refused(): boolean {
    return [...this.#errors.values()].some((error) => /authorization violation|authentication expired/i.test(error));
  }

  /** Records the end of a connection, and the other nodes that its server has announced. */
  lost(address: string, announced: string[]): void {
    this.#failedAt.set(address, performance.now());
    this.#announced = announced.filter((other) => URL.canParse(`nats://${other}`));
  }

  /**
   * Tries the other addresses, and then the one that is being left if it is configured: a balancer may lead elsewhere this time.
   * @param withdrawn The nodes that the server no longer announces, because it is cut off from them.
   */
  async dialInstead(settings: Settings, leaving: string, withdrawn: string[]): Promise<Connection | undefined> {
    this.lost(leaving, withdrawn);
    const configured = await this.#resolve(settings.urls, []);
    const others = configured.filter(({ address }) => address !== leaving);
    const same = configured.filter(({ address }) => address === leaving);
    return (
      (await this.#tryEach(others, settings, FIRST_TIMEOUT, Infinity)) ??
      (await this.#tryAnnounced(settings, configured)) ??
      this.#tryEach(same, settings, FIRST_TIMEOUT, Infinity)
    );
  }

  /** Tries all configured addresses, and then some announced ones. */
  async dial(settings: Settings): Promise<Connection | undefined> {
    const timeout = this.#rounds++ === 0 ? FIRST_TIMEOUT : TIMEOUT;
    const configured = await this.#resolve(settings.urls, []);
    const connection = await this.#tryEach(configured, settings, timeout, Infinity);
    return connection ?? this.#tryAnnounced(settings, configured);
  }

  async #tryAnnounced(settings: Settings, configured: Target[]): Promise<Connection | undefined> {
    const names = settings.urls.map(hostOf).filter((host) => !isIP(host));
    const announced = await this.#resolve(this.#announced.map(toUrl), names);
    const others = announced.filter(({ address }) => !configured.some((target) => target.address === address));
    return this.#tryEach(others, settings, FIRST_TIMEOUT, performance.now() + ANNOUNCED_TIME);
  }

  /** Tries targets in random order, but those that have failed most recently last. */
  async #tryEach(targets: Target[], settings: Settings, timeout: number, end: number): Promise<Connection | undefined> {
    const ranked = targets.map((target) => ({ target, rank: this.#failedAt.get(target.address) ?? -Math.random() }));
    for (const { target } of ranked.sort((a, b) => a.rank - b.rank)) {
      if (performance.now() >= end) return;
      try {
        const connection = await open(target, settings.nats, timeout);
        this.#errors.clear();
        this.#rounds = 0;
        this.#hasConnected = true;
        return connection;
      } catch (error) {
        const [name = ""] = target.names;
        this.#errors.set(isIP(name) ? target.address : `${name} at ${target.address}`, messageOf(error));
        this.#failedAt.set(target.address, performance.now());
      }
    }
  }

  /** @param clusterNames The names that the certificate of a node may have, if it is known only by its IP address. */
  async #resolve(urls: URL[], clusterNames: string[]): Promise<Target[]> {
    const targets = urls.map(async (url) => {
      const host = hostOf(url);
      const names = isIP(host) ? [...clusterNames, host] : [host];
      if (isIP(host) && /^127\.|^::1$/.test(host)) names.push("localhost");
      try {
        const found = await lookup(host, { all: true });
        this.#errors.delete(host);
        return found.map(({ address: ip }) => ({ address: `${isIPv6(ip) ? `[${ip}]` : ip}:${url.port || 4222}`, names }));
      } catch (error) {
        this.#errors.set(host, messageOf(error));
        return [];
      }
    });
    return (await Promise.all(targets)).flat();
  }
}
