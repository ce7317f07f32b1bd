// A bank: each account has a lock, and each day has one report. PostgreSQL checks the fences:
//
//   CREATE TABLE entries (account text, amount int);
//   CREATE TABLE reports (day text);
//
//   palisade sql postgres --table entries --key 'account/%s' --column account | psql "$DATABASE_URL"
//   palisade sql postgres --table reports --key report | psql "$DATABASE_URL"

import { execFileSync } from "node:child_process";
import console from "node:console";
import process from "node:process";

import express from "express";
import { BusyError, Client, LostError, UnavailableError } from "palisade-client";
import pg from "pg";

const { DATABASE_URL, LOCK_TTL = 30, REPORT_COMMAND = "true" } = process.env;

export const palisade = new Client({ ttlMs: LOCK_TTL * 1000, logger: console });
export const pool = new pg.Pool({ connectionString: DATABASE_URL }).on("error", console.error);
// PostgreSQL disconnects a holder that is paused in a transaction.
pool.on("connect", (db) => db.on("error", console.error));

/** Runs the work in a transaction that fails if the lock has passed on. */
async function fenced(lock, work) {
  const db = await pool.connect();
  try {
    await db.query("BEGIN");
    await db.query("SELECT palisade_admit($1)", [lock.fence]);
    const result = await work(db);
    await db.query("COMMIT");
    db.release();
    return result;
  } catch (error) {
    db.release(true); // closing the connection rolls the transaction back
    throw error;
  }
}

/** Returns the new balance, or nothing if the account would be overdrawn. */
async function book(db, account, amount) {
  const { rows } = await db.query("SELECT coalesce(sum(amount), 0) AS sum FROM entries WHERE account = $1", [account]);
  const balance = Number(rows[0].sum) + amount;
  if (balance < 0) return undefined;
  await db.query("INSERT INTO entries VALUES ($1, $2)", [account, amount]);
  return balance;
}

export const app = express();

app.get("/health", (request, response) => response.sendStatus(200));

app.post("/accounts/:account/entries", async (request, response) => {
  const { account } = request.params;
  if (!/^-?\d{1,9}$/.test(request.query.amount)) return response.status(400).json({ error: "invalid amount" });
  // A request takes a connection only when it has the lock, so a busy account leaves the pool to the others.
  const options = { resource: `bank://accounts/${account}`, timeoutMs: 60_000, fenceAt: pool };
  const balance = await palisade.lock(`account/${account}`, options, async (lock) =>
    fenced(lock, (db) => book(db, account, Number(request.query.amount))),
  );
  if (balance === undefined) response.status(409).json({ error: "insufficient funds" });
  else response.json({ balance });
});

// Cron calls this on every host.
app.post("/reports/:day", async (request, response) => {
  const { ran } = await palisade.once("report", { slot: request.params.day, fenceAt: pool }, async (run) => {
    execFileSync(REPORT_COMMAND);
    await fenced(run, (db) => db.query("INSERT INTO reports VALUES ($1)", [run.slot]));
  });
  response.json({ ran });
});

app.use((error, request, response, next) => {
  const isPassing = [BusyError, UnavailableError, LostError].some((kind) => error instanceof kind);
  // The SQLSTATE PF412 means that the fence is superseded. A failed takeover has `mayRetry`.
  if (isPassing || error.code === "PF412" || error.mayRetry) response.status(503).json({ error: error.message });
  else next(error);
});
