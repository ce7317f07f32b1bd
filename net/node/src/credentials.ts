// The token and the CAs, from files that may be replaced, or from pipes.

import { X509Certificate } from "node:crypto";
import fs from "node:fs";
import { createSecureContext, type SecureContext } from "node:tls";

import { misconfigured, PalisadeError, unhinted } from "./errors.js";
import type { Log } from "./log.js";

const BYTES_MAX = 4 << 20;

export interface Credential<T> {
  /** The last good content. Nothing while a pipe has not been written to its end. */
  read(): T | undefined;
  readonly source: string;
}

export interface Credentials {
  token?: Credential<string>;
  authorities?: Credential<SecureContext>;
}

export function fixedToken(text: string, source: string): Credential<string> {
  const token = cleanToken(text, source);
  return { read: () => token, source };
}

export function tokenIn(path: string, log: Log): Credential<string> {
  const name = `the token file ${unhinted(path)}`;
  const file = new CredentialFile(path, "the token file", (text) => cleanToken(text, name), log);
  const hint = "run `chmod 600` on the file, or set PALISADE_OPEN_SECRETS=yes";
  if (isLeftOpen(path)) log.warn(`other users can access ${name}; hint: ${hint}`);
  return file;
}

export function authoritiesIn(path: string, log: Log): Credential<SecureContext> {
  const parse = (text: string): SecureContext => {
    const ca = text.trimStart();
    if (isCertificates(ca)) return createSecureContext({ ca });
    throw misconfigured(
      `cannot use the CA file ${unhinted(path)}: the file has no valid certificate, or is incomplete; ` +
        "hint: use a PEM file such as the cluster's ca.crt",
    );
  };
  return new CredentialFile(path, "the CA file", parse, log);
}

function cleanToken(text: string, source: string): string {
  // This also takes off a byte order mark.
  const token = text.trim();
  if (!/^[!-~]+$/.test(token)) throw misconfigured(`cannot use ${source}: a token must be one word of printable ASCII`);
  return token;
}

function isCertificates(pem: string): boolean {
  try {
    new X509Certificate(pem);
    return pem.split("-----BEGIN ").length === pem.split("-----END ").length;
  } catch {
    return false;
  }
}

/** Whether the command line would refuse this file. Secrets as platforms mount them are accepted. */
function isLeftOpen(path: string): boolean {
  const [file, user] = [fs.statSync(path, { throwIfNoEntry: false }), process.geteuid?.()];
  if (user === undefined || !file?.isFile() || (file.mode & (file.uid === 0 ? 0o037 : 0o077)) === 0) return false;
  if (/^(yes|true|on|1)$/.test(process.env.PALISADE_OPEN_SECRETS?.trim() ?? "")) return false;
  try {
    fs.accessSync(path, fs.constants.W_OK);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EROFS") return false;
  }
  return (file.mode & 0o022) !== 0 || ((file.mode & 0o200) !== 0 && (file.uid === user || user === 0));
}

/** A pipe can be read only once, so all clients of the process share what it has given. */
const pipes = new Map<string, Pipe>();

/** It is read without blocking, as far as it has been written. */
class Pipe {
  #descriptor?: number;
  #bytes = Buffer.alloc(0);

  constructor(path: string) {
    this.#descriptor = fs.openSync(path, fs.constants.O_RDONLY | fs.constants.O_NONBLOCK);
  }

  read(): Buffer | undefined {
    while (this.#descriptor !== undefined) {
      const chunk = Buffer.alloc(1 << 16);
      let length: number;
      try {
        length = fs.readSync(this.#descriptor, chunk);
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code === "EAGAIN") return undefined;
        throw error;
      }
      // Before its writer has opened it, a named pipe also reads as ended.
      if (length + this.#bytes.length === 0) return undefined;
      this.#bytes = Buffer.concat([this.#bytes, chunk.subarray(0, length)]);
      if (length > 0 && this.#bytes.length <= BYTES_MAX) continue;
      fs.closeSync(this.#descriptor);
      this.#descriptor = undefined;
    }
    return this.#bytes;
  }
}

class CredentialFile<T> implements Credential<T> {
  #pipe?: Pipe;
  #bytes?: Buffer;
  #content?: T;
  #failing = false;

  constructor(
    readonly source: string,
    readonly what: string,
    readonly parse: (text: string) => T,
    readonly log: Log,
  ) {
    this.read();
  }

  read(): T | undefined {
    try {
      const bytes = this.#pipe ? this.#pipe.read() : this.#load();
      if (bytes && !this.#bytes?.equals(bytes)) [this.#content, this.#bytes] = [this.parse(textOf(bytes)), bytes];
      this.#failing = false;
    } catch (error) {
      const message = error instanceof PalisadeError ? error.message : unhinted((error as Error).message);
      if (this.#content === undefined) {
        throw error instanceof PalisadeError ? error : misconfigured(`cannot read ${this.what}: ${message}`);
      }
      const name = unhinted(this.source);
      if (!this.#failing) this.log.warn(`cannot reload ${name}, using its previous content: ${message}`);
      this.#failing = true;
    }
    return this.#content;
  }

  #load(): Buffer | undefined {
    const file = fs.statSync(this.source);
    if (file.isFile() && file.size <= BYTES_MAX) return fs.readFileSync(this.source);
    if (!file.isFIFO()) throw new Error(`${this.source} must be a pipe or a regular file of at most 4 MiB`);
    const name = `${file.dev}:${file.ino}:${file.birthtimeMs}`;
    this.#pipe = pipes.get(name) ?? new Pipe(this.source);
    pipes.set(name, this.#pipe);
    return this.#pipe.read();
  }
}

/** As the command line reads it: PowerShell's `>` writes UTF-16, and `cat` leaves byte order marks in the middle. */
function textOf(saved: Buffer): string {
  return saved.toString(saved[0] === 0xff && saved[1] === 0xfe ? "utf16le" : "utf8").replaceAll("\ufeff", "");
}
