// What happens if the code cannot read the data that a workflow's job has saved.
import { messageOf, PermanentError } from "../errors.js";
import { restores } from "../runtime/compat.js";

/** The job is put off, and the handler never sees this error. */
export class Unreadable extends Error {}

/** Returns the error that puts the job off, or that kills it as in release 0.5.0. */
export const unreadable = (message: string): Error => new (restores("bad-data") ? PermanentError : Unreadable)(message);

/** Runs `read`, which decodes something that a job has saved. */
export function orUnreadable<T>(read: () => T): T {
  try {
    return read();
  } catch (error) {
    throw unreadable(messageOf(error));
  }
}
