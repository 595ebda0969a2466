// Compiles the package twice. Node.js gets CommonJS for both `import` and `require`, so that a program has
// one copy of each class. Bundlers get ES modules, because an ES bundle cannot `require` Node's own modules.

import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { createRequire } from "node:module";

const compiler = createRequire(import.meta.url).resolve("typescript/bin/tsc");

function compile(...flags) {
  if (spawnSync(process.execPath, [compiler, ...flags], { stdio: "inherit" }).status !== 0) process.exit(1);
}

compile();
compile("--noCheck", "--module", "commonjs", "--outDir", "dist/cjs");
writeFileSync("dist/cjs/package.json", '{ "type": "commonjs" }\n');
