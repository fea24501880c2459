import js from "@eslint/js";
import globals from "globals";

const page = "console/_web/**";

export default [
  { ignores: ["console/_web/uplot"] },
  js.configs.recommended,
  { ignores: [page], languageOptions: { globals: globals.nodeBuiltin } },
  { files: [page], languageOptions: { globals: globals.browser } },
];
