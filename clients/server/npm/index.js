"use strict";

const { arch, platform } = require("node:process");
const { dirname, join } = require("node:path");
const { optionalDependencies, version } = require("./package.json");

/** @returns {string} */
function binaryPath() {
  const name = `@holdfast-mq/server-${platform}-${arch}`;
  if (!(name in optionalDependencies)) {
    const remedy = platform === "win32" ? "run it in WSL or Docker" : "run it in Docker, or build it for this platform";
    throw new Error(`@holdfast-mq/server was not built for ${platform}-${arch}; ${remedy}`);
  }
  let manifest;
  try {
    manifest = require.resolve(`${name}/package.json`);
  } catch (cause) {
    throw new Error(
      `the package ${name}, which has the Holdfast server for this machine, is not installed; install its version ` +
        `${version}. It is missing if optional dependencies are omitted, if its tarball was not installed with that of ` +
        `@holdfast-mq/server, or if node_modules or the lock file comes from another platform`,
      { cause },
    );
  }
  const found = require(manifest).version;
  if (found !== version) {
    throw new Error(`@holdfast-mq/server is ${version}, but ${name} is ${found}; install the same version of both`);
  }
  return join(dirname(manifest), "holdfast");
}

exports.binaryPath = binaryPath;
