import js from "@eslint/js";
import ts from "typescript-eslint";

/** The layers of src, from the top. A folder imports only from itself and from lower layers, also for types. */
const LAYERS = [
  ["agents"],
  ["api"],
  ["supervisor", "testing"],
  ["worker"],
  ["workflow"],
  ["transport"],
  ["codec"],
  ["runtime"],
];
const ENTRY_POINTS = "(ai|index|node|otel|testing)\\.js$";

function forbidImports(files, parent, folders) {
  const targets = [ENTRY_POINTS, ...folders.map((folder) => `${folder}/`)].join("|");
  const regex = `^@holdfast-mq/client|^(${parent})+(${targets})`;
  const message = "Import only from lower layers; see the map in src/README.md.";
  return { files: [files], rules: { "no-restricted-imports": ["error", { patterns: [{ regex, message }] }] } };
}

const layerRules = LAYERS.flatMap((layer, depth) =>
  layer.map((folder) => {
    const forbidden = LAYERS.slice(0, depth + 1).flat();
    const others = forbidden.filter((other) => other !== folder);
    return forbidImports(`src/${folder}/**`, "\\.\\./", others);
  }),
);

export default [
  { ignores: ["build", "dist"] },
  js.configs.recommended,
  ...ts.configs.recommendedTypeChecked.map((config) => ({ ...config, files: ["**/*.ts"] })),
  {
    files: ["**/*.ts"],
    languageOptions: { parserOptions: { projectService: true } },
    rules: {
      "@typescript-eslint/no-floating-promises": [
        "error",
        { allowForKnownSafeCalls: [{ from: "package", package: "node:test", name: "test" }] },
      ],
    },
  },
  ...layerRules,
  // The errors are in the lowest layer.
  forbidImports("src/errors.ts", "\\./", LAYERS.slice(0, -1).flat()),
];
