// The package installs into an empty project, as a tarball and from the last commit of this repository.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { chownSync, cpSync, existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import process from "node:process";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { pathToFileURL } from "node:url";

import { examples, folder, granted, mock, ROOT, run } from "./support.mjs";

const POSTGRES = "/usr/lib/postgresql";
const USE = `new Client().lock("k", { advisory: true }, (lock) => console.log(lock.fence));`;
/** Blocks the event loop until the lease is extended or lost, and tells which. */
const BLOCKED = `new Client({ ttlMs: 8000 }).lock("k", { advisory: true }, (lock) => {
    for (let before = Infinity; lock.remainingMs <= before && lock.valid; ) {
      before = lock.remainingMs;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);
    }
    return lock.valid;
  })`;
/** Prints the exports, and marks any that differ between `require` and `import`. */
const BOTH = `const required = createRequire(import.meta.url)("palisade-client");
  const names = Object.keys({ ...required, ...imported }).sort();
  console.log(names.map((name) => (required[name] === imported[name] ? name : name + " differs")).join());`;
const EXPORTS =
  "BusyError,Client,ConflictError,GivenUpError,LostError,PalisadeError,RefusedError,TakeoverError,UnavailableError," +
  "mayHaveBeenApplied";
/** With this, Node gets the CommonJS build, as Jest does. */
const COMMONJS_BUILD = ["--no-require-module"];

const npmInstall = (cwd, ...sources) => run("npm", ["install", "--prefer-offline", "--no-audit", ...sources], { cwd });
const example = (word) => examples("js").find((code) => code.includes(word));

/** Installs the package, uses it from JavaScript, and returns a way to run Node in that project. */
async function install(t, project, source) {
  writeFileSync(join(project, "package.json"), "{}");
  await npmInstall(project, source);
  assert.deepEqual(
    readdirSync(join(project, "node_modules")).filter((name) => name[0] !== "."),
    ["@opentelemetry", "palisade-client"],
  );
  const files = readdirSync(join(project, "node_modules/palisade-client"), { recursive: true });
  const own = /^(package\.json|README\.md|LICENSE-\w+|docs(\/clients(\/(node|contract)\.md)?)?|net(\/node(\/dist(\/.*)?)?)?)$/;
  assert.deepEqual(
    files.filter((file) => !own.test(file)),
    [],
  );

  const env = { ...process.env, PALISADE_URL: (await mock(t)).url };
  const node = (...args) => run(process.execPath, args, { cwd: project, env });
  writeFileSync(join(project, "use.mjs"), `import { Client } from "palisade-client"; ${USE}`);
  writeFileSync(join(project, "use.cjs"), `const { Client } = require("palisade-client"); ${USE}`);
  const imports = `import * as imported from "palisade-client"; import { createRequire } from "node:module";`;
  writeFileSync(join(project, "both.mjs"), imports + BOTH);
  const testing = (imports + BOTH).replaceAll("palisade-client", "palisade-client/testing");
  writeFileSync(join(project, "testing.mjs"), testing);
  for (const flags of [[], COMMONJS_BUILD]) {
    for (const file of ["use.mjs", "use.cjs"]) assert.equal(await node(...flags, file), "k@1/1");
    assert.equal(await node(...flags, "both.mjs"), EXPORTS);
    assert.equal(await node(...flags, "testing.mjs"), "attach,startCluster");
  }
  return node;
}

async function compiles(project, node) {
  const everywhere = `
    export function optional(signal?: AbortSignal, timeoutMs?: number, text?: string) {
      const client = new Client({ url: text, clusterId: text, token: text, ttlMs: timeoutMs, logger: console });
      // @ts-expect-error: neither a resource nor advisory
      client.lock("k", {});
      client.lock("k", { advisory: true, signal, timeoutMs });
      client.once("k", { slot: text, signal }, () => {});
      const pool = { query: async (statement: string, values?: unknown[]) => [statement, values] };
      client.lock("k", { resource: "r", fenceAt: [pool, "https://gate", (fence, cluster) => fence + cluster] });
      client.watch({ prefix: "", cursor: text, signal });
      client.lockAll({ a: "r" }, { signal, holder: client.holder(), maxHoldMs: timeoutMs }, (all) => all.fences.a);
      // @ts-expect-error: an array names no resources
      client.lockAll(["a"], {});
      const pay = client.locked((id: string) => id, { resource: (id) => id }, (lock, _: string, sum: number) => sum);
      const paid: Promise<number> = pay("a", 1);
      // @ts-expect-error: a skipped call has no result
      const skipped: Promise<number> = client.locked("k", { advisory: true, skipIfBusy: true }, () => 1)();
      const updated: Promise<string> = client.update("k", (old = "") => old + "x", { ifHeld: "k@1/1" });
      // @ts-expect-error: a guard that is undefined would not guard
      client.set("k", "v", { ifHeld: text });
      client.lead("k", { signal, onLeader: (leader) => leader?.value }, (leader) => leader.set("k", "v"));
      return client;
    }
    import { startCluster } from "palisade-client/testing";
    export const ofTest = async (): Promise<Client> => (await startCluster()).client({ ttlMs: 500 });`;
  // A client from CommonJS has the type that an ES module knows.
  const mixed = `import { optional as other } from "./typed.cjs"; export const same: () => Client = other;`;
  writeFileSync(join(project, "typed.cts"), `import { Client } from "palisade-client"; ${everywhere}`);
  const env = `declare const process: { env: Record<string, string | undefined> };`;
  writeFileSync(join(project, "typed.mts"), examples("ts")[0] + env + everywhere + mixed);
  const flags = "--strict --exactOptionalPropertyTypes --target es2022 --module node16 typed.mts typed.cts";
  await node("node_modules/typescript/bin/tsc", ...flags.split(" "));
  assert.equal(await node("typed.mjs"), "write with the fence k@1/1");
}

async function passesInJest(project, node) {
  const tests = `
    const { Client } = require("palisade-client");

    const client = new Client();
    afterAll(() => client.close());
    afterEach(() => jest.useRealTimers());

    test("the lock survives an hour of fake time", async () => {
      jest.useFakeTimers();
      await client.lock("test/report", { advisory: true }, async (lock) => {
        jest.advanceTimersByTime(3_600_000);
        expect(lock.valid).toBe(true);
      });
    });

    test("a blocked event loop keeps its lock, also under fake timers", async () => {
      jest.useFakeTimers();
      expect(await ${BLOCKED}).toBe(true);
    });

    test("fake timers from the start stop no renewal", async () => {
      jest.useFakeTimers();
      jest.resetModules();
      const other = new (require("palisade-client").Client)({ ttlMs: 6000, closeGraceMs: 0 });
      const lock = await other.lock("k", { advisory: true });
      await lock.setNote(require("node:fs").readFileSync(__filename).subarray(0, 5));
      for (let before = Infinity; lock.remainingMs <= before && lock.valid; ) {
        before = lock.remainingMs;
        await require("node:timers/promises").setTimeout(20);
      }
      expect(lock.valid).toBe(true);
      const closed = other.close();
      await expect(lock.release()).rejects.toThrow("the session was closed");
      await closed;
      expect(lock.signal.reason.name).toBe("LostError");
    });`;
  writeFileSync(join(project, "lock.test.js"), tests);
  await node("node_modules/jest/bin/jest.js", "--no-cache", "--testTimeout=60000");
}

async function bundles(project, node) {
  const { build } = createRequire(join(project, "use.cjs"))("esbuild");
  const source = `import { Client } from "palisade-client"; ${BLOCKED}.then(console.log);`;
  writeFileSync(join(project, "blocked.mjs"), source);
  for (const [format, outfile] of Object.entries({ esm: "bundle.mjs", cjs: "bundle.cjs" })) {
    const options = { bundle: true, minify: true, platform: "node", format, outfile };
    await build({ absWorkingDir: project, entryPoints: ["blocked.mjs"], ...options });
    assert.equal(await node(outfile), "true");
  }
}

/** Each tool mocks another service, and lets the client's requests pass. */
async function passesUnderMocks(project, node) {
  const nock = `import nock from "nock"; nock("http://api.invalid").get("/").reply(200); const end = nock.restore;`;
  const msw = `import { setupServer } from "msw/node"; const server = setupServer();
    server.listen({ onUnhandledFrame: "bypass" }); const end = () => server.close();`;
  for (const tool of [nock, msw]) {
    const source = `import { Client } from "palisade-client"; ${tool}
      const client = new Client();
      const cycle = () => client.lock("k", { advisory: true }, (lock) => console.log(lock.fence));
      await cycle(); await cycle(); await end(); await cycle();`;
    writeFileSync(join(project, "mocked.mjs"), source);
    assert.equal(await node("mocked.mjs"), "k@1/1\nk@1/1\nk@1/1");
  }
}

/** The first line of a program's output that has this word. */
async function lineWith(output, word) {
  const earlier = [];
  for await (const line of createInterface({ input: output })) {
    if (line.includes(word)) return output.resume() && line;
    earlier.push(line);
  }
  assert.fail(`the program has ended before it printed "${word}":\n${earlier.join("\n")}`);
}

/** Starts a server on a Unix socket, and returns the variables that lead to it. */
async function postgres(t, programs) {
  const data = folder(t);
  // It refuses to run as root.
  const user = process.getuid() === 0 ? { uid: 65534, gid: 65534, cwd: data } : {};
  if (user.uid) chownSync(data, user.uid, user.gid);
  await run(join(programs, "initdb"), ["--auth=trust", "--username=postgres", "--no-sync", data], user);
  const server = spawn(join(programs, "postgres"), ["-D", data, "-k", data, "-c", "listen_addresses="], user);
  const stop = () => server.kill("SIGQUIT") && once(server, "exit");
  await lineWith(server.stderr, "ready to accept");
  return [{ PGHOST: data, PGUSER: "postgres" }, stop];
}

async function fencesPostgres(t, project) {
  const programs = existsSync(POSTGRES) && join(POSTGRES, readdirSync(POSTGRES).at(-1), "bin");
  if (!programs || !existsSync(join(programs, "initdb"))) return t.skip("SKIPPED: this needs Debian's postgresql");
  const fences = ["db/report@2/2", "db/report@1/1"];
  const acquire = (body, response) => {
    response.setHeader("palisade-cluster", "0123456789abcdef");
    return { ...granted(body), fence: fences.shift() };
  };
  const proxy = await mock(t, { "locks/acquire": acquire });
  const [variables, stop] = await postgres(t, programs);
  const env = { ...process.env, ...variables, PALISADE_URL: proxy.url };
  writeFileSync(join(project, "write.mjs"), example('"pg"'));
  try {
    const psql = (sql) => run(join(programs, "psql"), ["-XAtc", sql], { env });
    await psql(readFileSync(join(ROOT, "net/python/palisade/postgres.sql"), "utf8"));
    await psql("CREATE TABLE report (name text, body text); INSERT INTO report VALUES ('daily', 'old')");
    await psql("SELECT palisade_protect_table('report', 'db/report')");
    const write = (body) => run(process.execPath, ["write.mjs", body], { cwd: project, env });
    await write("new");
    await assert.rejects(write("stale"), /superseded/);
    assert.equal(await psql("SELECT body FROM report"), "new");
  } finally {
    await stop();
  }
}

test("the tarball of a fresh clone holds only the client, and works from modules and CommonJS", async (t) => {
  const [clone, project] = [folder(t), folder(t)];
  for (const path of ["package.json", "package-lock.json", "docs/clients", "net/node"]) {
    const filter = (from) => !/\/(dist|examples)$/.test(from);
    cpSync(join(ROOT, path), join(clone, path), { recursive: true, filter });
  }
  const pack = ["pack", "--silent", "--prefer-offline", "--pack-destination", project];
  const tarball = await run("npm", pack, { cwd: clone });
  const node = await install(t, project, `./${tarball}`);
  await npmInstall(project, "typescript@7.1.2");
  await t.test("and from TypeScript, with its strictest settings", () => compiles(project, node));
  await npmInstall(project, "jest@30.5.2", "esbuild@0.28.2", "pg@8.23.1", "nock@15.0.7", "msw@3.0.13");
  await t.test("and in Jest, with fake timers", () => passesInJest(project, node));
  await t.test("and under nock and msw", () => passesUnderMocks(project, node));
  await t.test("and in a bundle", () => bundles(project, node));
  await t.test("and in the manual's program, whose stale write is rejected", (t) => fencesPostgres(t, project));
});

test("the repository installs by its git URL", async (t) => {
  if (!existsSync(join(ROOT, ".git"))) return t.skip("SKIPPED: this is no git repository");
  const commit = await run("git", ["rev-parse", "HEAD"]);
  await install(t, folder(t), `git+${pathToFileURL(ROOT).href.replace(/\/$/, "")}#${commit}`);
});
