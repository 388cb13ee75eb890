import type { ReadableStreamReadResult } from "node:stream/web";
import { setImmediate as turn } from "node:timers/promises";

type Read = ReadableStreamReadResult<Uint8Array>;

/**
 * Returns a function that waits for the next chunk of a body, and joins it with those that have
 * arrived behind it, until they reach `enough` bytes. `fetch` hands out one chunk for each read, so a
 * reader that rests between single reads would fall behind the provider.
 */
export function arrivals(reader: { read(): Promise<Read> }): (enough: number) => Promise<Read> {
  let pending: Promise<Read> | undefined;
  return async (enough) => {
    const first = await (pending ?? reader.read());
    pending = undefined;
    if (first.done || first.value.length >= enough) return first;
    const chunks = [first.value];
    const turned = turn(undefined);
    for (let bytes = first.value.length; bytes < enough;) {
      // An end or a failure stays pending, so that the caller gets the chunks before it.
      pending = reader.read();
      const next = await Promise.race([pending, turned]).catch(() => undefined);
      if (next === undefined || next.done) break;
      pending = undefined;
      chunks.push(next.value);
      bytes += next.value.length;
    }
    return { done: false, value: Buffer.concat(chunks) };
  };
}
