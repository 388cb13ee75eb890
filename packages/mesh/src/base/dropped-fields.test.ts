import { agent, entity } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { silent, upTo, useMeshes } from "../../../../test/support/mesh.ts";

const meshes = useMeshes();
const output = z.unknown();

async function join() {
  const warnings: string[] = [];
  const warn = (_: object, text = "") => void (text.includes("field") && warnings.push(text));
  const log = { ...silent, warn, child: () => log };
  return { mesh: await meshes.join({ log }), warnings };
}

async function openShop(input: z.ZodType) {
  const { mesh, warnings } = await join();
  await mesh.host(agent("shop", { capabilities: { order: { input, output } } }), {
    order: (given) => given,
  });
  return { warnings, order: (given: unknown) => mesh.agents.invoke("shop", "order", given) };
}

test("a host warns once of each field of a call that it drops, and serves the call", async () => {
  const { order, warnings } = await openShop(
    z.object({ lines: z.array(z.object({ id: z.int() })) }),
  );
  const plain = { lines: [{ id: 1 }, { id: 2 }] };
  await order(plain);
  expect(warnings).toEqual([]);
  for (const _ of upTo(3)) expect(await order({ ...plain, dryRun: true })).toEqual(plain);
  await order({ lines: [{ id: 1 }, { id: 2, dryRun: false }] });
  expect(warnings).toEqual([
    expect.stringMatching(/^shop\.order .* the field dryRun\.$/),
    expect.stringMatching(/^shop\.order .* the field lines\.\*\.dryRun\.$/),
  ]);
});

test("a field that a transform has used is not warned of, and hides no unknown one", async () => {
  const input = z.object({ euros: z.int() }).transform(({ euros }) => ({ cents: 100 * euros }));
  const { order, warnings } = await openShop(input);
  await order({ euros: 1 });
  expect(warnings).toEqual([]);
  await order({ euros: 1, gift: true });
  expect(warnings).toEqual([expect.stringContaining("the field gift.")]);
});

test("a caller that makes up names cannot fill the log", async () => {
  const { order, warnings } = await openShop(z.object({}));
  await Promise.all(upTo(60).map((n) => order({ [`field${n}`]: n })));
  expect(warnings).toHaveLength(20);
});

test("the owner of an entity warns of a command's field that it drops", async () => {
  const Till = entity("till", {
    state: z.int(),
    initial: 0,
    events: {},
    fold: {},
    commands: { empty: { input: z.object({ by: z.string() }), output } },
    partitions: 1,
  });
  const { mesh, warnings } = await join();
  await mesh.host(Till, { empty: (given) => given });
  const input = { by: "Ada", dryRun: true };
  expect(await mesh.get(Till, "front").empty(input)).toEqual({ by: "Ada" });
  expect(warnings).toEqual([expect.stringMatching(/^till\.empty .* the field dryRun\.$/)]);
});
