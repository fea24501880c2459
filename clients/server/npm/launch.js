// Runs the server as a child, where the launcher was started by Node and not by a shell.
"use strict";

const { spawn } = require("node:child_process");
const { constants } = require("node:os");
const process = require("node:process");
const { binaryPath } = require("./index.js");

/** @param {unknown} error */
function fail(error) {
  process.stderr.write(`holdfast: ${error instanceof Error ? error.message : String(error)}\n`);
  process.exitCode = 1;
}

try {
  const server = spawn(binaryPath(), process.argv.slice(2), { stdio: "inherit" });
  // A terminal also signals the server itself, which ignores the immediate copy.
  for (const signal of /** @type {const} */ (["SIGHUP", "SIGINT", "SIGQUIT", "SIGTERM"])) {
    process.on(signal, () => server.kill(signal));
  }
  server.on("error", fail);
  server.on("exit", (code, signal) => {
    process.exitCode = signal ? 128 + constants.signals[signal] : (code ?? 1);
  });
} catch (error) {
  fail(error);
}
