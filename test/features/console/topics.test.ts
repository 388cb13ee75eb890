import { agent, entity, role, topic } from "@plexus/core";
import { consoleRole, gatewayRole, startGateway } from "@plexus/gateway";
import { monitorMesh, permissionsOf, type Holder, type Mesh } from "@plexus/mesh";
import { expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { plexus } from "../../support/cli.ts";
import { jsonOf } from "../../support/http.ts";
import { silent, useMeshes } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";
import { askConsole } from "./support.ts";

const VERBS = ["pause", "resume", "rewind", "remove"];
const Orders = topic("orders", { schema: z.number(), durable: true });
const meshes = useMeshes();

async function consoleOf(mesh: Mesh, local: "read" | "write" = "write") {
  const gateway = await startGateway(mesh, {
    port: 0,
    http: false,
    mcp: false,
    a2a: false,
    console: { local },
  });
  onTestFinished(async () => gateway[Symbol.asyncDispose]());
  return (route: string, input?: object) =>
    jsonOf(askConsole(`${gateway.url}/console/`, route, input));
}

const arrowsOf = ({ map }: { map: { edges: { id: string }[] } }) => map.edges.map(({ id }) => id);

test("only a viewer who may write changes a subscription, and the audit trail has each attempt", async () => {
  const mesh = await meshes.join({ audit: true });
  await (await mesh.subscribe(Orders, () => {}, { name: "billing" })).unsubscribe();
  const [reader, writer] = [await consoleOf(mesh, "read"), await consoleOf(mesh)];
  const billing = { topic: "orders", subscription: "billing", to: "all" };
  for (const to of ["new", { sequence: 0 }, { time: null }, { sequence: 1, time: 1 }])
    expect((await writer("topics/rewind", { ...billing, to })).error.code).toBe("INVALID_INPUT");
  for (const verb of VERBS) {
    await reader(`topics/${verb}`, billing);
    await writer(`topics/${verb}`, billing);
    await mesh.audit.flush();
    expect(
      await Array.fromAsync(mesh.audit.read({ action: `console.topics.${verb}` })),
    ).toMatchObject([
      { target: "billing of orders", outcome: "refused" },
      { target: "billing of orders", outcome: "ok" },
    ]);
  }
  for (const route of ["topics/subscription", "topics/stuck", "topics/pause"]) {
    expect((await writer(route, billing)).error.code).toBe("NO_SUBSCRIPTION");
    expect.soft((await writer(route, { ...billing, topic: "a b.>" })).error.code).toBe("NO_TOPIC");
  }
});

test("an event passes through its topic on the map, and a replaced subscription is not drawn", async () => {
  const Packer = agent("packer", {
    capabilities: { pack: { on: { topic: Orders, replaces: "old" } } },
  });
  const Clerk = agent("clerk", { capabilities: { file: { on: Orders } } });
  const [depot, shop] = [await meshes.join({ name: "depot" }), await meshes.join({ name: "shop" })];
  await (await depot.subscribe(Orders, () => {}, { name: "old" })).unsubscribe();
  let handled = 0;
  await depot.host(Packer, { pack: () => handled++ });
  await depot.host(Clerk, { file: () => handled++ });
  await shop.publish(Orders, 1);
  await expect.poll(() => handled).toBe(2);
  const ask = await consoleOf(shop);
  const perSecond = expect.toSatisfy((rate) => rate > 0);
  await expect
    .poll(async () => (await ask("agents/list", { period: "lifetime" })).map.edges)
    .toMatchObject([
      { id: "#orders clerk", perSecond },
      { id: "#orders packer", perSecond },
      { id: ":shop #orders" },
    ]);
  expect(await ask("attention/waiting")).toEqual([]);
});

test("the map names no sender for a topic of plain JSON", async () => {
  const mesh = await meshes.join();
  await mesh.publish(
    topic("scans", { schema: z.number(), subject: "depot.scans", durable: true }),
    1,
  );
  const ask = await consoleOf(mesh);
  await expect
    .poll(() => ask("topics/map", { topic: "scans" }).then(arrowsOf))
    .toEqual([":any NATS client #scans"]);
});

test("the console's role shows the subscriptions of a confidential mesh, and steers them with write", async () => {
  const Packer = agent("packer", { capabilities: { pack: { on: Orders } } });
  const Wages = topic("wages", { schema: z.number(), durable: true });
  const layout = { partitions: 1, state: z.null(), initial: null, events: {}, fold: {} };
  const Shelf = entity("shelf", {
    ...layout,
    commands: { put: { input: z.null(), output: z.void() } },
  });
  const shown = [
    role("depot", { hosts: [Packer, Shelf] }),
    role("shop", { publishes: [Orders], subscribes: [Orders], commands: [Shelf] }),
  ];
  await using secured = await startSecured(
    [
      ...shown,
      role("payroll", { publishes: [Wages], subscribes: [Wages] }),
      consoleRole("viewer", shown),
      consoleRole("operator", shown, { write: true }),
    ],
    { protection: "confidential", log: silent },
  );
  const join = (name: string) => secured.join(name, name);
  const depot = await join("depot");
  await (await depot.host(Packer, { pack() {} })).drain();
  await (await depot.host(Shelf, { put() {} })).drain();
  for (const [name, contract] of [
    ["shop", Orders],
    ["payroll", Wages],
  ] as const) {
    const mesh = await join(name);
    await (await mesh.subscribe(contract, () => {}, { name: "billing" })).unsubscribe();
    await mesh.publish(contract, 1);
    if (name === "shop") await mesh.get(Shelf, "a").put.send(null);
  }

  const viewer = await consoleOf(await join("viewer"));
  expect((await viewer("topics/list")).rows).toMatchObject([
    {
      subscriptions: [
        { subscription: "billing", pending: 1, deadLetters: 0 },
        { subscription: "packer.pack", pending: 1, hosts: 0 },
      ],
    },
    { topic: "wages" },
  ]);
  expect
    .soft(await viewer("attention/waiting"))
    .toEqual(
      expect.arrayContaining([
        expect.objectContaining({ topic: "orders", name: "packer.pack", reason: "no host" }),
        expect.objectContaining({ kind: "command", name: "shelf", reason: "no host" }),
      ]),
    );
  await expect
    .poll(() => viewer("topics/map", { topic: "orders" }).then(arrowsOf))
    .toEqual(["#orders @billing", "#orders packer", ":shop #orders"]);
  expect.soft((await viewer("topics/map", { topic: "orders" })).problem).toBeUndefined();
  expect.soft((await viewer("topics/map", { topic: "wages" })).problem).toContain("wages");

  const operator = await consoleOf(await join("operator"));
  for (const subscription of ["billing", "packer.pack"]) {
    const input = { topic: "orders", subscription, to: "all" };
    const keys = subscription === "billing" ? [] : [{ reason: { code: "NO_AGENT" } }];
    expect.soft(await viewer("topics/stuck", input)).toMatchObject({ keys, more: false });
    for (const verb of VERBS) {
      const codeOf = async (ask: typeof viewer) => (await ask(`topics/${verb}`, input))?.error;
      expect
        .soft([await codeOf(viewer), await codeOf(operator)], `${verb} ${subscription}`)
        .toMatchObject([{ code: "UNAUTHORIZED" }, undefined]);
    }
  }
  expect((await operator("topics/show", { topic: "orders" })).subscriptions).toEqual([]);
});

test("a role that only reads a topic may not pause or reset its consumers", () => {
  const hosting = (on: { replaces?: string }) =>
    role("depot", {
      hosts: [agent("packer", { capabilities: { pack: { on: { topic: Orders, ...on } } } })],
    });
  const heir = hosting({ replaces: "billing" });
  const steers = (one: typeof heir) =>
    /CONSUMER\.(PAUSE|RESET)/.test(permissionsOf(one, { principal: "p" }).publish.join());
  const readers = [
    hosting({}),
    consoleRole("viewer", [heir]),
    gatewayRole("edge", {}, { topics: [Orders] }),
  ];
  expect(readers.map(steers)).toEqual([false, false, false]);
  expect([heir, consoleRole("operator", [heir], { write: true })].map(steers)).toEqual([
    true,
    true,
  ]);
});

test("doctor, the console and the monitor name who holds events back, until its command has run", async () => {
  const schema = z.object({ depot: z.string() });
  const Parcels = topic("parcels.{depot}", { schema, durable: { keep: "1s" } });
  const listener = (name: string) => agent(name, { capabilities: { scan: { on: Parcels } } });
  const mesh = await meshes.join();
  await mesh.host(listener("sorter"), { scan() {} });
  await (await mesh.host(listener("customs"), { scan() {} })).drain();
  await (await mesh.subscribe(Parcels, () => {}, { name: "survey" })).unsubscribe();
  await mesh.publish(Parcels, { depot: "north" });
  const ask = await consoleOf(mesh);
  const shown = async () =>
    ((await ask("attention/holders")) as Holder[]).map(({ command }) => command).toSorted();
  const commands = ["customs.scan", "survey"].map(
    (name) => `plexus topic remove 'parcels.{depot}' ${name}`,
  );
  await expect.poll(shown, { timeout: 10_000 }).toEqual(commands);

  monitorMesh(mesh);
  const gauge = /(?<=^plexus_subscription_holds_events.*subscription=")[^"]+(?=".* 1$)/gm;
  expect((await mesh.metrics.metrics()).match(gauge)?.toSorted()).toEqual([
    "customs.scan",
    "survey",
  ]);

  const where = ["--server", meshes.broker.url, "--mesh", meshes.name];
  const { stdout } = await plexus(["doctor", ...where]);
  const advised = stdout.matchAll(/^warning +held events .*\n.*: (plexus .*)/gm);
  expect(Array.from(advised, ([, command]) => command!).toSorted()).toEqual(commands);
  for (const command of commands)
    await plexus([...command.replaceAll("'", "").split(" ").slice(1), ...where]);
  expect(await shown()).toEqual([]);
});
