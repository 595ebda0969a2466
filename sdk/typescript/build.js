// Builds the package in two forms. Node.js gets CommonJS for both `import` and `require`, so that a program has
// one copy of each class. Bundlers get ES modules, because an ES bundle cannot `require` Node's own modules.

import { spawnSync } from "node:child_process";
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import ts from "typescript";

const compiler = createRequire(import.meta.url).resolve("typescript/bin/tsc");
if (spawnSync(process.execPath, [compiler], { stdio: "inherit" }).status !== 0) process.exit(1);

// Inside a folder `node_modules`, tsc would follow the package's `type` whatever its options say.
const compilerOptions = { module: ts.ModuleKind.CommonJS, target: ts.ScriptTarget.ES2022, esModuleInterop: true };
mkdirSync("dist/cjs", { recursive: true });
for (const name of readdirSync("dist").filter((name) => /\.(js|ts)$/.test(name))) {
  const text = readFileSync(`dist/${name}`, "utf8");
  writeFileSync(
    `dist/cjs/${name}`,
    name.endsWith(".js") ? ts.transpileModule(text, { compilerOptions }).outputText : text,
  );
}
writeFileSync("dist/cjs/package.json", '{ "type": "commonjs" }\n');
