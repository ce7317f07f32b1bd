// Between the JSON of the API and the values of JavaScript.

import type { Value } from "./types.js";

const BIGINTS = new Set(["epoch", "barrier", "revision", "created", "modified"]);

export function encodeValue(value: Value): object {
  if (typeof value === "string") return { value };
  if (value instanceof Uint8Array) return { value_hex: Buffer.from(value).toString("hex") };
  throw new TypeError(`a value is a string or a Uint8Array, not ${typeof value}: use JSON.stringify for others`);
}

/** An object of the API with names in camel case, bigints and bytes, and without nulls. Nothing if it is none. */
export function decode(text: string): object | undefined {
  try {
    const parsed: unknown = JSON.parse(text);
    return isObject(parsed) ? convert(parsed) : undefined;
  } catch {
    return undefined;
  }
}

function isObject(value: unknown): value is object {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function convert(given: object): object {
  const nested = (value: unknown): unknown => (isObject(value) ? convert(value) : value);
  const result: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(given) as [string, unknown][]) {
    if (value === null) continue;
    if (typeof value === "string" && (name === "value" || name === "value_hex")) {
      const bytes = Buffer.from(value, name === "value" ? "utf8" : "hex");
      result.value = bytes.toString();
      result.bytes = new Uint8Array(bytes);
    } else if (typeof value === "string" && BIGINTS.has(name)) {
      result[name] = BigInt(value);
    } else {
      const camel = name.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase());
      result[camel] = Array.isArray(value) ? value.map(nested) : nested(value);
    }
  }
  return result;
}
