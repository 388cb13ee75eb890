import { entity } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { upTo, useMeshes } from "../../../../../test/support/mesh.ts";

const meshes = useMeshes();
const SCANS = 150;
let folded = 0;

const Scan = z.object({ grams: z.number() });
const first = {
  partitions: 1,
  state: z.number(),
  initial: 0,
  events: { scanned: Scan },
  fold: { scanned: (sum: number, { grams }: z.infer<typeof Scan>) => (folded++, sum + grams) },
  commands: {
    scan: { input: z.number(), output: z.void() },
    read: { input: z.void(), output: z.number() },
  },
};

/** Hosts a release for a moment, and returns the state and how many events it took. */
async function release(change: object, scans = 0) {
  const Scale = entity("scale", { ...first, ...change });
  await using mesh = await meshes.join();
  await mesh.host(Scale, {
    scan: (grams, context) => context.emit("scanned", { grams }),
    read: (_, { state }) => state,
  });
  const scale = mesh.get(Scale, "dock");
  await Promise.all(upTo(scans).map(() => scale.scan(2)));
  folded = 0;
  return { state: await scale.read(), folded };
}

const tenfold = { 1: ({ grams }: z.infer<typeof Scan>) => ({ grams: grams * 10 }) };

test.each([
  ["fold", { fold: { scanned: (sum: number) => (folded++, sum + 1) } }, SCANS],
  ["initial state", { initial: 7 }, 2 * SCANS + 7],
  ["upcaster", { events: { scanned: { version: 2, schema: Scan, upcast: tenfold } } }, 20 * SCANS],
])("a key is folded anew, once, after a change of its %s", async (_, change, state) => {
  await release({}, SCANS);
  expect(await release(change)).toEqual({ state, folded: SCANS });
  expect(await release(change)).toEqual({ state, folded: 0 });
});

test.each([
  ["a default", { events: { scanned: Scan.extend({ at: z.number().default(Date.now) }) } }],
  ["an initial state", { initial: () => Date.now() }],
])("%s that varies does not make a snapshot that of other code", async (_, change) => {
  await release(change, SCANS);
  expect((await release(change)).folded).toBeLessThan(SCANS);
});
