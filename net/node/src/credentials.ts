// The token and the CAs, from files that may be replaced, or from pipes.

import { isUtf8 } from "node:buffer";
import { X509Certificate } from "node:crypto";
import fs from "node:fs";
import type { SecureContext } from "node:tls";

import { misconfigured, PalisadeError, unhinted } from "./errors.js";
import type { Log } from "./log.js";
import { contextOf } from "./trust.js";

const BYTES_MAX = 4 << 20;

export interface Credential<T> {
  /** The last good content. */
  read(): T;
  /** For the spare thread, which reloads a file itself, but cannot read a pipe again. */
  readonly copy: { path?: string; text: string };
}

export type Copies = { [Name in keyof Credentials]: Credential<unknown>["copy"] };

export interface Credentials {
  token?: Credential<string>;
  authorities?: Credential<SecureContext>;
}

export function credentialsFrom({ token, authorities }: Copies, log: Log): Credentials {
  return {
    token: token && (token.path ? tokenIn(token.path, log, token.text) : fixedToken(token.text, "the token")),
    authorities: authorities && authoritiesIn(authorities.path!, log, contextOf(authorities.text)),
  };
}

export function fixedToken(text: string, source: string): Credential<string> {
  const token = cleanToken(text, source);
  return { read: () => token, copy: { text } };
}

export function tokenIn(path: string, log: Log, known?: string): Credential<string> {
  const name = `the token file ${unhinted(path)}`;
  const parse = (text: string): string => {
    if (!isLeftOpen(path)) return cleanToken(text, name);
    throw misconfigured(
      `cannot use ${name}: other users can access the file; ` +
        "hint: run `chmod 600` on the file, and replace the token if others may have read it. " +
        "In Kubernetes, set `defaultMode: 0440` and `fsGroup`. To accept the file, set PALISADE_OPEN_SECRETS=yes",
    );
  };
  return new CredentialFile(path, name, parse, log, known);
}

export function authoritiesIn(path: string, log: Log, known?: SecureContext): Credential<SecureContext> {
  const name = `the CA file ${unhinted(path)}`;
  const parse = (text: string): SecureContext => {
    const ca = text.trimStart();
    if (isCertificates(ca)) return contextOf(ca);
    throw misconfigured(
      `cannot use ${name}: the file has no valid certificate, or is incomplete; ` +
        "hint: use a PEM file such as the cluster's ca.crt",
    );
  };
  return new CredentialFile(path, name, parse, log, known);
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
  const isGiven = (file.mode & 0o200) === 0 || (file.uid !== user && user !== 0);
  return ((file.mode & 0o022) !== 0 || !isGiven) && !isOnReadOnlyMount(path);
}

/** Node has no `statvfs`, and `access` reports a lack of permission first. This `chown` keeps the owner and group. */
function isOnReadOnlyMount(path: string): boolean {
  try {
    fs.chownSync(path, -1, -1);
    return false;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === "EROFS";
  }
}

/** A pipe can be read only once, so all clients of the process share what it has given. */
const pipes = new Map<string, Buffer>();

class CredentialFile<T> implements Credential<T> {
  #isPipe = false;
  #bytes?: Buffer;
  #content?: T;
  #failing = false;

  constructor(
    readonly path: string,
    readonly name: string,
    readonly parse: (text: string) => T,
    readonly log: Log,
    known?: T,
  ) {
    this.#content = known;
    this.read();
  }

  get copy(): Credential<T>["copy"] {
    return { path: this.path, text: textOf(this.#bytes!, this.name).trim() };
  }

  read(): T {
    if (this.#isPipe) return this.#content!;
    try {
      const bytes = this.#load();
      if (!this.#bytes?.equals(bytes)) [this.#content, this.#bytes] = [this.parse(textOf(bytes, this.name)), bytes];
      this.#failing = false;
    } catch (error) {
      const message = error instanceof PalisadeError ? error.message : unhinted((error as Error).message);
      if (this.#content === undefined) {
        throw error instanceof PalisadeError ? error : misconfigured(`cannot read ${this.name}: ${message}`);
      }
      if (!this.#failing) this.log.warn(`cannot reload ${this.name}, using its previous content: ${message}`);
      this.#failing = true;
    }
    return this.#content!;
  }

  #load(): Buffer {
    const file = fs.statSync(this.path);
    if (file.isFile() && file.size <= BYTES_MAX) return fs.readFileSync(this.path);
    // Reading a pipe waits for its writer, which a client that has renewals to send must not do.
    this.#isPipe = file.isFIFO() && this.#content === undefined;
    if (!this.#isPipe) throw new Error("it is not a regular file of at most 4 MiB");
    const id = `${file.dev}:${file.ino}:${file.birthtimeMs}`;
    return pipes.getOrInsertComputed(id, () => fs.readFileSync(this.path));
  }
}

function textOf(saved: Buffer, source: string): string {
  // UTF-16 without a byte order mark is valid UTF-8 with many zeros. `cat` leaves marks in the middle too.
  if (isUtf8(saved) && !saved.includes(0)) return saved.toString().replaceAll("\ufeff", "");
  throw misconfigured(`cannot use ${source}: the file is not UTF-8 text; hint: save the file as UTF-8`);
}
