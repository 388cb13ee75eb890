// The output of a run has its thread's whole state, whose lists grow with each run. So a caller
// keeps the long lists of a thread's last output, and the owner sends only the items that follow.
import { hash } from "node:crypto";
import { ByteCache, decodeCopy, encodePayload, isPlainObject } from "@plexus/core";
import type { HeldList, RunStatusReply } from "./graph-contract.ts";

/** A shorter list is cheap to send again. */
export const MIN_LIST_BYTES = 2 * 1024;
const MAX_BYTES = 16 * 1024 * 1024;

/** The list is kept in its encoded form, because the caller may change the output that it got. */
interface KeptList extends HeldList {
  readonly bytes: Uint8Array;
}

const caches = new WeakMap<object, ByteCache<string, readonly KeptList[]>>();
const digestOf = (bytes: Uint8Array): string => hash("sha256", bytes, "base64url");
/** A pooled Buffer would keep its whole pool of 64 KiB in memory. */
const ownBytes = (items: unknown[]): Uint8Array => new Uint8Array(encodePayload(items));

function listsOf(output: unknown): [key: string, items: unknown[]][] {
  const fields = isPlainObject(output) ? Object.entries(output) : [];
  return fields.filter((field): field is [string, unknown[]] => Array.isArray(field[1]));
}

/** The long lists of the outputs that one mesh connection has last got from a graph's threads. */
export class HeldLists {
  readonly #cache: ByteCache<string, readonly KeptList[]>;
  readonly #contract: string;

  constructor(mesh: object, contract: string) {
    this.#cache = caches.getOrInsertComputed(mesh, () => new ByteCache({ maxBytes: MAX_BYTES }));
    this.#contract = contract;
  }

  keep(thread: string, output: unknown): void {
    const lists = listsOf(output)
      .map(([key, items]) => ({ key, length: items.length, bytes: ownBytes(items) }))
      .filter(({ bytes }) => bytes.length >= MIN_LIST_BYTES)
      .map((list) => Object.assign(list, { digest: digestOf(list.bytes) }));
    const size = lists.reduce((sum, { bytes }) => sum + bytes.length, 0);
    if (size > 0) this.#cache.set(`${this.#contract} ${thread}`, lists, size);
  }

  /** Sends a command that names the held lists, and puts them back into the output of its reply. */
  async ask(
    thread: string,
    send: (options: { held?: HeldList[] }) => Promise<unknown>,
  ): Promise<RunStatusReply> {
    const lists = this.#cache.get(`${this.#contract} ${thread}`);
    const held = lists?.map(({ key, length, digest }) => ({ key, length, digest }));
    for (;;) {
      const { shortened, ...reply } = (await send(held ? { held } : {})) as RunStatusReply;
      if (shortened === undefined) return reply;
      const { output, interrupts, omitted } = shortened;
      const found = omitted.map(({ key, digest }) =>
        lists?.find((one) => one.key === key && one.digest === digest),
      );
      // Callers that send the same command id at once share a reply, which may be for the other's lists.
      if (!found.every((one) => one !== undefined)) continue;
      for (const { key, bytes } of found)
        output[key] = (decodeCopy(bytes) as unknown[]).concat(output[key]);
      return { ...reply, output, interrupts };
    }
  }
}

/** Cuts the items that the caller holds from the lists that still begin with them. */
export function withoutHeld(whole: unknown, held: readonly HeldList[]) {
  const lists = new Map(listsOf(whole));
  const omitted = held.filter(({ key, length, digest }) => {
    const items = lists.get(key);
    return items !== undefined && digestOf(encodePayload(items.slice(0, length))) === digest;
  });
  if (omitted.length === 0) return undefined;
  const output = { ...(whole as Record<string, unknown>) };
  for (const { key, length } of omitted) output[key] = lists.get(key)!.slice(length);
  return { output, omitted };
}
