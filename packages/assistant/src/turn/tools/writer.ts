import { MeshError, quote, type DataPart, type WrittenPart } from "@plexus/core";
import { z } from "zod";
import type { Progress } from "../../log/protocol/frames.ts";
import { toCustomerJson } from "../../returned-errors.ts";

/** The number of keys for a call's transient parts with ids, and for those without. Hosts and readers keep a record for each key. */
const MAX_KEYS = 100;
/** Maximum total size, as JSON, of the parts that one call stores. A replaced part does not count. */
const MAX_BYTES = 256 * 1024;

const text = z.string();
const DATA = z.strictObject({
  type: text,
  id: text.max(200).optional(),
  data: z.unknown(),
  transient: z.boolean().optional(),
});
const OTHERS: Readonly<Record<string, z.ZodType>> = {
  "source-url": z.strictObject({ type: text, sourceId: text, url: text, title: text.optional() }),
  "source-document": z.strictObject({
    type: text,
    sourceId: text,
    mediaType: text,
    title: text,
    filename: text.optional(),
  }),
  file: z.strictObject({ type: text, url: text, mediaType: text }),
  "message-metadata": z.strictObject({ type: text, messageMetadata: z.looseObject({}) }),
};

/** Collects the parts that one call of a tool writes. Readers get data parts at once, and all stored parts with the call's result. */
export class PartWriter {
  readonly #call: string;
  readonly #send: (progress: Progress) => void;
  readonly #stored = new Map<string, { readonly part: WrittenPart; readonly bytes: number }>();
  /** The deduplication keys of the transient data parts that have an id. */
  readonly #named = new Set<string>();
  readonly #preceding: WrittenPart[] = [];
  readonly #indexes = new Map<string, number>();
  #bytes = 0;
  #count = 0;
  #isClosed = false;

  constructor(call: string, send: (progress: Progress) => void) {
    this.#call = call;
    this.#send = send;
  }

  /** Writes a part. Throws `INVALID_INPUT` if the part is malformed or too large, and `OVERLOADED` if too many wait to be sent. */
  readonly write = (given: WrittenPart): void => {
    // A tool that has timed out may still be running. An error would only crash a callback that nobody awaits.
    if (this.#isClosed) return;
    const part = checked(given);
    const bytes = Buffer.byteLength(JSON.stringify(part));
    const number = ++this.#count;
    if (!isData(part)) {
      this.#store(`${number}`, part, bytes);
      return void this.#preceding.push(part);
    }
    if (part.transient) {
      assert(bytes <= MAX_BYTES, `A part may have ${MAX_BYTES} bytes.`);
      return this.#show(this.#transientSlot(part, number), part);
    }
    // The id lets a page match the live part with the stored part, even after the tool has run again on another host.
    const named = { ...part, id: part.id ?? `${this.#call}-${number}` };
    const slot = `${named.type} ${named.id}`;
    this.#store(slot, named, bytes);
    if (!this.#indexes.has(slot)) this.#indexes.set(slot, this.#indexes.size);
    this.#show(slot, named);
  };

  /** Ends the writing, and returns the parts to store. */
  close(): WrittenPart[] {
    this.#isClosed = true;
    return Array.from(this.#stored.values(), ({ part }) => part);
  }

  #show(slot: string, value: DataPart): void {
    const preceding = this.#preceding.splice(0);
    this.#send({
      call: this.#call,
      slot,
      value,
      index: this.#indexes.get(slot),
      ...(preceding.length > 0 && { preceding }),
    });
  }

  #store(slot: string, part: WrittenPart, bytes: number): void {
    const replaced = this.#stored.get(slot);
    const total = this.#bytes - (replaced?.bytes ?? 0) + bytes;
    assert(
      total <= MAX_BYTES,
      `A call may store parts of ${MAX_BYTES} bytes in all. Give an update the id of the part that it replaces, and link to a large file.`,
    );
    this.#bytes = total;
    this.#stored.set(slot, { part, bytes });
  }

  /** Chooses the key by which readers recognize a repeated transient part. */
  #transientSlot({ type, id }: DataPart, number: number): string {
    const slot = `transient ${type} ${id}`;
    if (id !== undefined && this.#named.size < MAX_KEYS) this.#named.add(slot);
    return this.#named.has(slot) ? slot : `transient ${number % MAX_KEYS}`;
  }
}

function isData(part: WrittenPart): part is DataPart {
  return part.type.startsWith("data-");
}

/** Returns a copy as JSON, so that the tool may go on changing its own object. */
function checked(given: WrittenPart): WrittenPart {
  const { type = "" } = Object(given) as { type?: string };
  const schema = /^data-.{1,100}$/.test(type) ? DATA : Object.hasOwn(OTHERS, type) && OTHERS[type];
  const known = `data-…, ${Object.keys(OTHERS).join(", ")}`;
  assert(Boolean(schema), `A tool can write the parts ${known}, but not ${quote(given?.type)}.`);
  const part: unknown = JSON.parse(JSON.stringify(toCustomerJson(given)));
  const { error } = (schema as z.ZodType).safeParse(part);
  if (error) assert(false, `The part ${type} is malformed: ${z.prettifyError(error)}`);
  return part as WrittenPart;
}

function assert(condition: boolean, problem: string): void {
  if (!condition) throw new MeshError("INVALID_INPUT", problem);
}
