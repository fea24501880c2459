// Bundles and runs the unit tests, or with the argument `node` the tests of the built package on a real node.
import { spawnSync } from "node:child_process";
import { readdirSync } from "node:fs";
import process from "node:process";
import { buildSync } from "esbuild";

const folder = process.argv[2] === "node" ? "test/node" : "test";
const tests = readdirSync(folder).filter((name) => /\.test\.m?ts$/.test(name));

/** Returns the paths of the bundles. */
function bundle(names, outdir, alias) {
  const { metafile } = buildSync({
    entryPoints: names.map((name) => `${folder}/${name}`),
    bundle: true,
    packages: "external",
    platform: "node",
    sourcemap: true,
    metafile: true,
    // Without the paths of tsconfig.json, the package's name stands for the built package.
    ...(folder !== "test" && { tsconfigRaw: {} }),
    outdir,
    alias,
  });
  return Object.keys(metafile.outputs).filter((path) => path.endsWith(".js"));
}

// The tests of agents also run with the older major version of the AI SDK.
const ofAgents = folder === "test" ? tests.filter((name) => name.startsWith("agents")) : [];
const version6 = {
  ai: "ai6",
  "@ai-sdk/anthropic": "anthropic3",
  "@ai-sdk/openai": "openai3",
  "@ai-sdk/openai-compatible": "openai-compatible2",
};
const files = [...bundle(tests, `build/${folder}`), ...bundle(ofAgents, "build/test/ai6", version6)];
const { status } = spawnSync(process.execPath, ["--enable-source-maps", "--test", ...files], { stdio: "inherit" });
process.exitCode = status ?? 1;
