import { state, parseKeeping } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { silent, useMeshes } from "../../../../../test/support/mesh.ts";

const meshes = useMeshes();
const Line = z.object({ item: z.string(), count: z.number() });
const Cart = z.object({
  coupon: z.string().optional(),
  address: z.object({ town: z.string() }).optional(),
  lines: z.array(Line),
  lists: z.record(z.string(), z.object({ size: z.number() })),
  pay: z.discriminatedUnion("by", [
    z.object({ by: z.literal("card") }),
    z.object({ by: z.literal("cash") }),
  ]),
});
type Cart = z.infer<typeof Cart>;
const [pen, ink] = [
  { item: "pen", count: 1, gift: true },
  { item: "ink", count: 2, gift: false },
];
const newer = {
  coupon: "spring",
  frozen: true,
  address: { town: "Graz", floor: 2 },
  lines: [pen, ink],
  lists: { wish: { size: 1, shared: true }, later: { size: 2, shared: false } },
  pay: { by: "card", last4: "1234" },
};

/** Updates the newer value twice on an older host. */
async function updated(change: (now: Cart) => Cart, forgettable = false) {
  const warnings: string[] = [];
  const log = { ...silent, warn: (_: unknown, text?: string) => void warnings.push(text!) };
  const mesh = await meshes.join({ log });
  const next = mesh.state(state("carts", { schema: z.unknown(), forgettable }));
  for (const key of ["a", "b"]) {
    await next.set(key, newer);
    await mesh
      .state(state("carts", { schema: Cart, forgettable }))
      .update(key, (now) => change(now!));
  }
  return { value: (await next.get("b"))!.value, warnings };
}

const rebuild = (now: Cart): Cart => ({
  address: { ...now.address, town: "Linz" },
  lines: Array.from(now.lines.toReversed(), (line) => ({ ...line, count: 9 })),
  lists: { wish: { ...now.lists["wish"], size: 5 } },
  pay: now.pay,
});

test.each([false, true])("an update keeps newer fields (forgettable: %s)", async (forgettable) => {
  expect(await updated(rebuild, forgettable)).toEqual({
    warnings: [],
    value: {
      frozen: true,
      address: { town: "Linz", floor: 2 },
      lines: [
        { ...ink, count: 9 },
        { ...pen, count: 9 },
      ],
      lists: { wish: { size: 5, shared: true } },
      pay: newer.pay,
    },
  });
});

const remove = (now: Cart): Cart => ({
  lines: now.lines.slice(1),
  lists: {},
  pay: { by: "cash" },
});

test("newer fields go with their object, their item and their option of a union", async () => {
  expect(await updated(remove)).toEqual({
    warnings: [expect.stringContaining("erases the field pay.last4,")],
    value: { frozen: true, lines: [ink], lists: {}, pay: { by: "cash" } },
  });
});

const rebuildItems = (now: Cart) => ({
  ...now,
  lines: now.lines.map(({ item }) => ({ item, count: 0 })),
});

test("items that are built anew lose their newer fields, with one warning", async () => {
  const { warnings } = await updated(rebuildItems);
  expect(warnings).toEqual([expect.stringContaining("erases the field lines.*.gift,")]);
});

test("newer fields move with their objects, and a new object gets none", async () => {
  const { value, warnings } = await updated((now) => ({
    ...now,
    address: { town: "Linz" },
    lists: { wish: now.lists["later"]!, later: { size: 0 } },
  }));
  const lists = { wish: { size: 2, shared: false }, later: { size: 0 } };
  expect(value).toEqual({ ...newer, address: { town: "Linz" }, lists });
  expect(warnings).toEqual([expect.stringContaining("erases the field address.floor,")]);
});

const byCount = (lines: z.infer<typeof Line>[]) => lines.toSorted((a, b) => b.count - a.count);

test.each([
  ["overwrite", z.array(Line).overwrite(byCount)],
  ["a transform", z.array(Line).transform(byCount).pipe(z.array(Line))],
])("items that a schema sorts with %s do not get each other's fields", (_, schema) => {
  expect(parseKeeping(schema, [pen, ink], ["gift"]).data).toEqual([
    { item: "ink", count: 2 },
    { item: "pen", count: 1 },
  ]);
});
