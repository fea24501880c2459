// The settings of the test client's queues. It enforces no limit of a service.
import type { QueueState } from "../worker/queue.js";

export interface SettingsRequest {
  queue?: Record<string, unknown>;
}

export class FakeSettings {
  readonly smallResults = new Set<QueueState>();

  /** Stores the settings of a CONFIGURE request. */
  apply(queue: QueueState, { queue: changes }: SettingsRequest): void {
    if (changes) this.smallResults[changes["holdfast.large_results"] === "false" ? "add" : "delete"](queue);
  }
}
