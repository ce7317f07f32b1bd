// Compiles the client twice: `dist` has ES modules, and `dist/cjs` has CommonJS.
//
// One process must get one copy, or `instanceof` fails for errors. So the `exports` of package.json give the ES modules
// only to loaders that use them for both `import` and `require`: Node and bundlers. All others, such as Jest, get
// CommonJS for both, and TypeScript always gets its declarations.

import { spawnSync } from "node:child_process";
import { existsSync, writeFileSync } from "node:fs";
import process from "node:process";
import { fileURLToPath, URL } from "node:url";

const path = (relative) => fileURLToPath(new URL(relative, import.meta.url));
const TSC = path("../../node_modules/typescript/bin/tsc");

/** Its output goes to stderr, because scripts read what `npm pack` prints. */
function run(...args) {
  const { status } = spawnSync(process.execPath, args, { cwd: path("../.."), stdio: ["ignore", 2, 2] });
  if (status !== 0) process.exit(status ?? 1);
}

// npm installs the compiler before it builds from a git URL, but not before `npm pack` in a fresh clone.
if (!existsSync(TSC)) run(process.env.npm_execpath, "ci", "--ignore-scripts", "--include=dev", "--no-dry-run");
run(TSC, "-p", path("tsconfig.json"));
run(TSC, "-p", path("tsconfig.cjs.json"));
// The spare thread gets its code as a string, which survives the application's bundler.
const { buildSync } = await import("esbuild");
const thread = { entryPoints: [path("dist/spare-thread.js")], bundle: true, minify: true, platform: "node" };
const [{ text }] = buildSync({ ...thread, write: false }).outputFiles;
writeFileSync(path("dist/spare-source.js"), `export default ${JSON.stringify(text)};\n`);
writeFileSync(path("dist/cjs/spare-source.js"), `module.exports = ${JSON.stringify(text)};\n`);
writeFileSync(path("dist/cjs/package.json"), '{ "type": "commonjs" }\n');
for (const [name, module] of Object.entries({ import: "index", "import-testing": "testing" })) {
  // `export *` would also export the names `__esModule` and `module.exports`.
  const names = Object.keys(await import(`./dist/${module}.js`)).join(", ");
  writeFileSync(path(`dist/cjs/${name}.mjs`), `export { ${names} } from "./${module}.js";\n`);
  writeFileSync(path(`dist/cjs/${name}.d.mts`), `export * from "./${module}.js";\n`);
}
