// Logs and exits without the application's event loop, which `console` and `process.exit` of a thread depend on.
import { writeSync } from "node:fs";
import { toLogEntry } from "../../runtime/log.js";
import { endSubprocesses } from "../subprocesses.js";
import type { Emergency } from "./hangs.js";

export const emergency: Emergency = {
  log(message) {
    try {
      writeSync(2, `${toLogEntry(message)}\n`);
    } catch {
      // Standard error is closed or full. The probe and the job's error still name the cause.
    }
  },
  exit(worker) {
    endSubprocesses([worker]);
    process.kill(process.pid, "SIGKILL");
    // The first process of a container is immune to its own signals, but the inspector can interrupt its JavaScript.
    import("node:inspector")
      .then(({ Session }) => {
        const session = new Session();
        session.connectToMainThread();
        session.post("Runtime.evaluate", { expression: "process.reallyExit(137)" });
      })
      .catch(() => this.log("the process cannot end itself; start it under an init process, or use a liveness probe"));
  },
};
