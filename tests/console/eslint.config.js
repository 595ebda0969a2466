// The rules for the console's scripts and for their tests. `tests/cluster/console.rs` runs ESLint on a copy of both,
// in which the scripts are in `assets`.

import javascript from "@eslint/js";

const EVERYWHERE = "crypto fetch URL URLSearchParams";
const IN_PAGES = `AbortController AbortSignal atob Blob BroadcastChannel btoa clearInterval document Event EventTarget
  FormData history location matchMedia navigator Node reportError setInterval setTimeout Text TextDecoder
  TextDecoderStream TextEncoder window`;
const IN_NODE = "Buffer performance process";
/** The tests have functions that run in a page. */
const IN_EVALUATIONS = `Crypto document EventSource getComputedStyle HashChangeEvent innerWidth localStorage location
  sessionStorage window`;

function withGlobals(files, ...lists) {
  const names = lists.flatMap((list) => list.split(/\s+/));
  return { files: [files], languageOptions: { globals: Object.fromEntries(names.map((name) => [name, "readonly"])) } };
}

export default [
  javascript.configs.recommended,
  { rules: { "no-unused-vars": ["error", { ignoreRestSiblings: true }] } },
  withGlobals("assets/**/*.js", EVERYWHERE, IN_PAGES),
  withGlobals("*.js", EVERYWHERE, IN_NODE, IN_EVALUATIONS),
];
