// What happens if the code cannot read the data that a workflow's job has saved.
import { messageOf, ResultLostError } from "../errors.js";

/** The job is put off, and the handler never sees this error. */
export class Unreadable extends Error {}

/** Runs `read`, which decodes something that a job has saved. */
export function orUnreadable<T>(read: () => T): T {
  try {
    return read();
  } catch (error) {
    throw error instanceof ResultLostError ? error : new Unreadable(messageOf(error));
  }
}
