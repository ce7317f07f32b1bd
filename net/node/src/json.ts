// Between the JSON of the API and the values of JavaScript.

import { isUtf8 } from "node:buffer";
import { types } from "node:util";

import type { Value } from "./types.js";

const BIGINTS = new Set(["epoch", "barrier", "revision", "created", "modified"]);

export function encodeValue(value: Value): object {
  if (typeof value === "string") return { value };
  // Under Jest, `instanceof` fails for arrays that Node's own modules have made.
  if (types.isUint8Array(value)) return { value_hex: Buffer.from(value).toString("hex") };
  throw new TypeError(`a value must be a string or a Uint8Array, not ${typeof value}; hint: use JSON.stringify`);
}

export type Fields = Record<string, unknown>;

export function isObject(value: unknown): value is Fields {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Nothing if the text is not a JSON object. */
export function parse(text: string): Fields | undefined {
  try {
    const parsed: unknown = JSON.parse(text);
    return isObject(parsed) ? parsed : undefined;
  } catch {
    return undefined;
  }
}

/**
 * An object of the API with names in camel case, bigints and bytes, and without nulls. Nothing if it is none.
 * The given object is changed, because copying costs more than parsing.
 */
export function decode(given: Fields | undefined): Fields | undefined {
  try {
    return given && convert(given);
  } catch {
    return undefined;
  }
}

/** `JSON.stringify` refuses bigints. They become strings of digits, and bytes that are not text become `valueHex`. */
function toJSON(this: Fields): Fields {
  const { bytes, ...fields } = this;
  for (const name of BIGINTS) if (typeof fields[name] === "bigint") fields[name] = String(fields[name]);
  if (types.isUint8Array(bytes) && !isUtf8(bytes)) fields.valueHex = Buffer.from(bytes).toString("hex");
  return fields;
}

/** Makes a record fit for `JSON.stringify`, and adds no field that a loop or a comparison would see. */
export function serializable<T extends object>(record: T): T {
  return Object.defineProperty(record, "toJSON", { value: toJSON, writable: true, configurable: true });
}

function nested(value: unknown): unknown {
  return isObject(value) ? convert(value) : value;
}

function convert(given: Fields): Fields {
  let keepsNames = true;
  for (const name in given) {
    if (!Object.prototype.hasOwnProperty.call(given, name)) continue;
    const value = given[name];
    if (value === null || name === "value" || name.includes("_")) keepsNames = false;
    if (typeof value === "object") given[name] = Array.isArray(value) ? value.map(nested) : nested(value);
    else if (typeof value === "string" && BIGINTS.has(name)) given[name] = BigInt(value);
  }
  const result = keepsNames ? given : renamed(given);
  // A grant is the most frequent record, and the application sees only its fields.
  if (result.state === "granted" && result.ticket !== undefined) return result;
  const needsHelp = (result.epoch ?? result.revision ?? result.modified ?? result.bytes) !== undefined;
  return needsHelp ? serializable(result) : result;
}

function renamed(given: Fields): Fields {
  const result: Fields = {};
  for (const name of Object.keys(given)) {
    const value = given[name];
    if (typeof value === "string" && (name === "value" || name === "value_hex")) {
      const bytes = Buffer.from(value, name === "value" ? "utf8" : "hex");
      result.value = bytes.toString();
      result.bytes = new Uint8Array(bytes);
    } else if (value !== null) {
      result[name.includes("_") ? name.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase()) : name] = value;
    }
  }
  return result;
}
