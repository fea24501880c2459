// The options that only workflows have.
import { invalid } from "../errors.js";

const MAX_VERSION = 1_000_000;

export interface WorkflowOptions {
  /**
   * For a workflow: the version of its code, a whole number. A job saves it with its first step or wait, and reads it as `job.version`.
   * Code of a lower version does not run that job. The default is 0.
   */
  version?: number | undefined;
  /**
   * With `"cancel"`, the default, any end of a workflow's job cancels its unfinished descendants, and its failure task waits
   * until they have stopped. With `"keep"`, only its expiry and a cancel through its handle cancel them.
   */
  children?: "cancel" | "keep" | undefined;
  /**
   * With `"restart"`, a workflow whose handler returns while it has unread messages starts again with its arguments. By
   * default, a message that just misses the last `receive` withdraws its timeout, and other messages become a dead letter.
   */
  onUnread?: "restart" | undefined;
  /**
   * What a debounce does to a workflow's older job. By default, a job that has saved a step continues beside the new one. If it
   * restarts or waits without a deadline, it is cancelled, and its failure task runs. With `"finish"`, a job that has saved
   * anything runs to its end. With `"cancel"`, it is cancelled where it stands, without its failure task.
   */
  onReplace?: "finish" | "cancel" | undefined;
}

export function checkWorkflowOptions(task: string, isWorkflow: boolean, options: WorkflowOptions): WorkflowOptions {
  const { version = 0, children = "cancel", onUnread = "restart", onReplace = "cancel" } = options;
  const given = Object.entries(options).find(([, value]) => value !== undefined)?.[0];
  if (given && !isWorkflow) throw invalid(`the option ${given} needs a workflow; declare ${task} with queue.workflow`);
  if (!Number.isInteger(version) || version < 0 || version > MAX_VERSION) {
    throw invalid(`the version of workflow ${task} must be a whole number from 0 to ${MAX_VERSION}`);
  }
  if (!["cancel", "keep"].includes(children)) throw invalid(`children of workflow ${task} must be "cancel" or "keep"`);
  if (onUnread !== "restart") throw invalid(`onUnread of workflow ${task} must be "restart", or be left out`);
  if (!["finish", "cancel"].includes(onReplace)) throw invalid(`onReplace of workflow ${task} must be "finish" or "cancel"`);
  return options;
}
