// The Node worker of the bank storm. `test_storm.py` describes its input and output.
import process from "node:process";
import { createInterface } from "node:readline";
import { Client } from "palisade-client";
import pg from "pg";

const [client, pool] = [new Client({ ttlMs: 2000 }), new pg.Pool()];
const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();

async function say(line) {
  process.stdout.write(`${line}\n`);
  return (await lines.next()).value ?? process.exit();
}

async function transfer(db, fences, id, accounts) {
  const { rows } = await db.query("SELECT * FROM account WHERE id = ANY ($1)", [accounts]);
  await say("read");
  await db.query("BEGIN");
  for (const fence of fences) await db.query("SELECT palisade_admit($1)", [fence]);
  for (const row of rows) {
    await say("writing");
    const balance = row.balance + (row.id === accounts[0] ? -1 : 1);
    await db.query("UPDATE account SET balance = $1 WHERE id = $2", [balance, row.id]);
  }
  await db.query("INSERT INTO transfer VALUES ($1)", [id]);
  await db.query("COMMIT");
  await say("committed");
}

const failed = (error) => say(`failed ${JSON.stringify(error.message)}`);
for (;;) {
  const [id, ...accounts] = (await say("ready")).split(" ");
  const keys = Object.fromEntries(accounts.map((account) => Array(2).fill(`account/${account}`)));
  const db = await pool.connect();
  const work = (locks) => transfer(db, Object.values(locks.fences).sort(), id, accounts).catch(failed);
  await client.lockAll(keys, { fenceAt: pool }, work).catch(failed);
  await db.query("ROLLBACK");
  db.release();
}
