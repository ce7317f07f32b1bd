// The addresses of names. The last answer serves while DNS is slow or down, and a late one serves the next connection.

import dns from "node:dns";
import type { LookupFunction } from "node:net";

import { after } from "./waiting.js";

/** How long a look-up is waited for when addresses are known. */
const HEAD_START_MS = 50;

interface Name {
  addresses: dns.LookupAddress[];
  failure?: Error;
  /** The look-up that is under way: its end, and that or the end of its head start. */
  pending?: { ended: Promise<void>; waited: Promise<void> } | undefined;
}

export class Names {
  readonly #all = new Map<string, Name>();

  constructor(readonly resolve = (host: string) => dns.promises.lookup(host, { all: true })) {}

  /** For the option `lookup` of a connection. */
  readonly lookup: LookupFunction = (host, options, done) => {
    const name = this.#all.get(host) ?? { addresses: [] };
    this.#all.set(host, name);
    const { ended, waited } = (name.pending ??= this.#lookUp(host, name));
    void (name.addresses.length > 0 ? waited : ended).then(() => {
      const [first] = name.addresses;
      if (!first) done(new Error(`DNS gives no address: ${name.failure?.message ?? host}`), []);
      else if (options.all) done(null, name.addresses);
      else done(null, first.address, first.family);
    });
  };

  /** Whether a connection to this host still waits for DNS. */
  isAwaited(host: string): boolean {
    const name = this.#all.get(host);
    return name?.pending !== undefined && name.addresses.length === 0;
  }

  #lookUp(host: string, name: Name): NonNullable<Name["pending"]> {
    const ended = this.resolve(host)
      .then(
        (addresses) => void (name.addresses = addresses),
        (failure: Error) => void (name.failure = failure),
      )
      .finally(() => (name.pending = undefined));
    const waited = new Promise<void>((resolve) => {
      const cancel = after(HEAD_START_MS, resolve);
      void ended.then(cancel).then(resolve);
    });
    return { ended, waited };
  }
}
