// A caller for a released library that has no explicit holder. Each level is a callback that stays open.

import { AsyncResource } from "node:async_hooks";

export class NestingCaller {
  #levels = [];

  constructor(client) {
    this.client = client;
  }

  /** Returns a handle whose `release` also ends the callback. */
  lock(key, options) {
    const inside = this.#levels.at(-1) ?? ((call) => call());
    return new Promise((resolve, reject) => {
      const stay = (lock) =>
        new Promise((end) => {
          const level = AsyncResource.bind((call) => call());
          this.#levels.push(level);
          const release = () => {
            this.#levels = this.#levels.filter((other) => other !== level);
            return lock.release().finally(end);
          };
          resolve(new Proxy(lock, { get: (_, name) => (name === "release" ? release : lock[name]) }));
        });
      inside(() => this.client.lock(key, { ...options, reentrant: true }, stay)).catch(reject);
    });
  }
}
