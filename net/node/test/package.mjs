// The package installs into an empty project, as a tarball and from the last commit of this repository.

import assert from "node:assert/strict";
import { existsSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { pathToFileURL } from "node:url";

import { examples, folder, mock, ROOT, run } from "./support.mjs";

const USE = `new Client().lock("k", { advisory: true }, (lock) => console.log(lock.fence));`;

/** Installs the package, uses it from JavaScript, and returns a way to run Node in that project. */
async function install(t, project, source) {
  writeFileSync(join(project, "package.json"), "{}");
  await run("npm", ["install", "--prefer-offline", "--no-audit", source], { cwd: project });
  assert.deepEqual(
    readdirSync(join(project, "node_modules")).filter((name) => name[0] !== "."),
    ["palisade-client"],
  );
  const files = readdirSync(join(project, "node_modules/palisade-client"), { recursive: true });
  const own = /^(package\.json|README\.md|LICENSE-\w+|docs(\/node\.md)?|net(\/node(\/dist(\/\w+\.(js|d\.ts))?)?)?)$/;
  assert.deepEqual(
    files.filter((file) => !own.test(file)),
    [],
  );

  const env = { ...process.env, PALISADE_URL: (await mock(t)).url };
  const node = (...args) => run(process.execPath, args, { cwd: project, env });
  writeFileSync(join(project, "use.mjs"), `import { Client } from "palisade-client"; ${USE}`);
  assert.equal(await node("use.mjs"), "k@1/1");
  writeFileSync(join(project, "use.cjs"), `const { Client } = require("palisade-client"); ${USE}`);
  if (process.features.require_module) assert.equal(await node("use.cjs"), "k@1/1");
  else t.diagnostic("SKIPPED: this Node cannot require a module");
  return node;
}

test("the tarball holds only the client, and works from modules, CommonJS and TypeScript", async (t) => {
  const project = folder(t);
  const tarball = (await run("npm", ["pack", "--silent", "--pack-destination", project])).split("\n").at(-1);
  const node = await install(t, project, `./${tarball}`);
  const wrong = `// @ts-expect-error: neither a resource nor advisory
    export const wrong = () => client.lock("k", {});`;
  writeFileSync(join(project, "typed.mts"), examples("ts")[0] + wrong);
  await node(
    join(ROOT, "node_modules/typescript/bin/tsc"),
    "--strict",
    "--target",
    "es2022",
    "--module",
    "node16",
    "typed.mts",
  );
  assert.equal(await node("typed.mjs"), "write with the fence k@1/1");
});

test("the repository installs by its git URL", async (t) => {
  if (!existsSync(join(ROOT, ".git"))) return t.skip("SKIPPED: this is no git repository");
  const commit = await run("git", ["rev-parse", "HEAD"]);
  await install(t, folder(t), `git+${pathToFileURL(ROOT).href.replace(/\/$/, "")}#${commit}`);
});
