// Server-sent events, from text that arrives in pieces.

import { Miss } from "./errors.js";

/** Far more than the largest event of a proxy. */
const EVENT_CHARS_MAX = 1 << 20;

export interface ServerEvent {
  type: string;
  data: string;
  /** Only if this very event has one. */
  id?: string;
}

export class EventParser {
  #partial = "";
  #afterReturn = false;
  #type = "";
  #data: string[] = [];
  #dataChars = 0;
  #id?: string;

  /** The events that this piece completes. */
  push(piece: string): ServerEvent[] {
    if (piece === "") return [];
    if (this.#partial.length + this.#dataChars > EVENT_CHARS_MAX) throw new Miss("an event is too large");
    const text = this.#afterReturn && piece.startsWith("\n") ? piece.slice(1) : piece;
    this.#afterReturn = piece.endsWith("\r");
    const lines = text.split(/\r\n|\r|\n/);
    lines[0] = this.#partial + lines[0]!;
    this.#partial = lines.pop()!;
    return lines.flatMap((line) => (line === "" ? this.#complete() : this.#field(line)));
  }

  #field(line: string): [] {
    const [, name, value = ""] = /^([^:]*):? ?(.*)$/s.exec(line)!;
    if (name === "event") this.#type = value;
    else if (name === "id") this.#id = value;
    else if (name === "data") {
      this.#data.push(value);
      this.#dataChars += line.length;
    }
    return [];
  }

  #complete(): ServerEvent[] {
    const events = this.#data.length > 0 ? [{ type: this.#type, data: this.#data.join("\n"), id: this.#id }] : [];
    [this.#type, this.#data, this.#dataChars, this.#id] = ["", [], 0, undefined];
    return events;
  }
}
