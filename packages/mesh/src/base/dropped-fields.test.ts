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

const Before = z.object({ parcel: z.object({ to: z.string() }) });
const After = z.object({ parcel: z.object({ to: z.string(), insured: z.boolean().optional() }) });
const insured = { parcel: { to: "Graz", insured: true } };
const refusal = { code: "INVALID_INPUT", message: expect.stringContaining("parcel.insured") };

const post = (input: z.ZodType) =>
  agent("post", {
    capabilities: { ship: { input, output }, track: { input, output, stream: output } },
  });

async function hostPost(input: z.ZodType) {
  const mesh = await meshes.join();
  await mesh.host(post(input), {
    ship: (given) => given,
    async *track(given) {
      yield given;
    },
  });
}

test.each([
  ["drops", Before],
  ["refuses", z.object({ parcel: z.strictObject({ to: z.string() }) })],
  ["fills in", Before.transform(({ parcel }) => ({ parcel: { ...parcel, insured: false } }))],
])("calls and streams pass a host that %s a field of the caller's contract", async (_, older) => {
  await hostPost(older);
  const mesh = await meshes.join();
  const client = mesh.get(post(After));
  await expect(client.ship(insured)).rejects.toMatchObject(refusal);
  await expect(Array.fromAsync(client.track.stream(insured))).rejects.toMatchObject(refusal);
  await hostPost(After);
  await expect.poll(() => mesh.agents.list("post")).toHaveLength(2);
  for (let round = 0; round < 8; round++) {
    expect(await client.ship({ ...insured, stray: 1 })).toEqual(insured);
    expect(await Array.fromAsync(client.track.stream(insured))).toEqual([insured]);
  }
});

test("a handler that passes such a refusal on does not run again on another host", async () => {
  await hostPost(Before);
  const Desk = agent("desk", { capabilities: { send: { input: z.void(), output } } });
  let runs = 0;
  for (const mesh of [await meshes.join(), await meshes.join()])
    await mesh.host(Desk, { send: () => (runs++, mesh.get(post(After)).ship(insured)) });
  await expect((await meshes.join()).get(Desk).send()).rejects.toMatchObject(refusal);
  expect(runs).toBe(1);
});

const depot = (input: z.ZodType) =>
  entity("depot", {
    state: z.null(),
    initial: null,
    events: {},
    fold: {},
    commands: { ship: { input, output } },
    partitions: 4,
  });

async function hostDepot(input: z.ZodType) {
  await (await meshes.join()).host(depot(input), { ship: (given) => given });
}

test("a command with a newer field is refused, also when its dead letter is retried", async () => {
  await hostDepot(Before);
  const mesh = await meshes.join();
  const { ship } = mesh.get(depot(After), "north");
  await expect(ship(insured)).rejects.toMatchObject(refusal);
  await expect((await ship.send(insured)).result()).rejects.toMatchObject(refusal);
  const letters = () => mesh.tasks.deadLetters.list();
  const [letter] = await letters();
  await mesh.tasks.deadLetters.retry(letter!.id);
  await expect.poll(async () => (await letters())[0]?.at).toBeGreaterThan(letter!.at);
});

test.each(["direct", "durable"])(
  "a %s command goes to a host that knows its fields",
  async (way) => {
    await hostDepot(Before);
    await hostDepot(After);
    const mesh = await meshes.join();
    const shipped = upTo(16).map(async (n) => {
      const { ship } = mesh.get(depot(After), `depot ${n}`);
      return way === "direct" ? ship(insured) : (await ship.send(insured)).result();
    });
    expect(await Promise.all(shipped)).toEqual(upTo(16).map(() => insured));
  },
);

const rounds = (input: z.ZodType) =>
  agent("rounds", { capabilities: { ship: { input, output, durable: true } } });

test("the task of a schedule does not run without a field of its contract", async () => {
  const mesh = await meshes.join();
  await mesh.host(rounds(Before), { ship: (given) => given });
  const work = { agent: rounds(After), capability: "ship", input: insured } as const;
  await mesh.schedules.set("daily", { ...work, every: "1s" });
  const letters = () => mesh.tasks.deadLetters.list();
  await expect
    .poll(async () => (await letters())[0], { timeout: 20_000 })
    .toMatchObject({ message: refusal.message });
});
