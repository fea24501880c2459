// Notices that the process has stood still for so long that leases may have ended without its knowledge.

/** A shorter pause is an ordinary stall, however short the leases are. */
const MIN_FREEZE = 1000;

export class Freezes {
  /** How long a pause must be to count. */
  limit = Infinity;
  /** When the last freeze ended. */
  thawed = -Infinity;
  #seen = performance.now();
  #seenByWall = Date.now();

  /** Notes that the process runs, and reports whether a freeze has just ended. Call it several times a second. */
  observe(ackWait: number): boolean {
    const [now, wall] = [performance.now(), Date.now()];
    // Only the wall clock runs while the host is suspended.
    const wasFrozen = Math.max(now - this.#seen, wall - this.#seenByWall) > this.limit;
    if (wasFrozen) this.thawed = now;
    this.#seen = now;
    this.#seenByWall = wall;
    this.limit = Math.max(ackWait / 2, MIN_FREEZE);
    return wasFrozen;
  }
}
