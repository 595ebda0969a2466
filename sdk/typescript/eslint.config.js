import javascript from "@eslint/js";
import typescript from "typescript-eslint";

const globals = ["AbortController", "Buffer", "console", "fetch", "process", "SharedArrayBuffer", "URL"];

export default [
  { ignores: ["dist"] },
  javascript.configs.recommended,
  ...typescript.configs.recommended,
  { languageOptions: { globals: Object.fromEntries(globals.map((name) => [name, "readonly"])) } },
];
