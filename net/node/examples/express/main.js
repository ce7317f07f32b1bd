// This import comes first, so that `node:http` is instrumented when Express loads it.
import { telemetry } from "./telemetry.js";

import process from "node:process";

import { app, palisade, pool } from "./app.js";

const server = app.listen(process.env.PORT ?? 8080, "127.0.0.1", (error) => {
  if (error) throw error;
});

process.once("SIGTERM", async () => {
  await server[Symbol.asyncDispose]();
  await Promise.all([palisade.close(), pool.end()]);
  await telemetry.shutdown();
});
