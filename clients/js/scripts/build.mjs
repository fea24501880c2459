// Builds the package into dist, and the program of the shared test suite into build.
import { execFileSync } from "node:child_process";
import { copyFileSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { execPath } from "node:process";
import { buildSync } from "esbuild";

rmSync("dist", { recursive: true, force: true });
execFileSync(execPath, ["node_modules/typescript/bin/tsc", "-p", "tsconfig.build.json"], { stdio: "inherit" });

// The thread's program and the link become strings in an ordinary module, so they survive any bundler of the application.
const node = { bundle: true, platform: "node", target: "node26" };
const embedding = {
  ...node,
  // socket.ts takes a class from the CommonJS build, and each program must have only one copy of nats.js.
  alias: { "@nats-io/transport-node": "./node_modules/@nats-io/transport-node/lib/mod.js" },
  minifyWhitespace: true,
  write: false,
  metafile: true,
};
const thread = buildSync({ ...embedding, entryPoints: ["src/worker/thread/main.ts"] });
const link = buildSync({ ...embedding, entryPoints: ["src/transport/link.ts"] });
const quote = ({ outputFiles }) => JSON.stringify(outputFiles[0].text);
writeFileSync("dist/worker/thread/source.js", `exports.source = ${quote(thread)};\nexports.linkSource = ${quote(link)};\n`);

const inputs = Object.keys(thread.metafile.inputs);
const embedded = new Set(inputs.flatMap((path) => /^.*node_modules\/(@[^/]+\/)?[^/]+/.exec(path)?.[0] ?? []));
const notices = [...embedded].map((directory) => {
  const { name, version, license } = JSON.parse(readFileSync(`${directory}/package.json`, "utf8"));
  return `${name} ${version} (${license})\n`;
});
writeFileSync("dist/NOTICE", `worker/thread/source.js contains these packages:\n\n${notices.join("")}`);
copyFileSync("../../LICENSE", "dist/LICENSE");

// Without the paths of tsconfig.json, the program loads the built package by its name.
buildSync({ ...node, entryPoints: ["suite/program.ts"], packages: "external", tsconfigRaw: {}, outdir: "build/suite" });
