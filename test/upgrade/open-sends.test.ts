import { join } from "node:path";
import type { Mesh } from "@plexus/mesh";
import { seededRandom, type NodeProcess } from "@plexus/testing";
import { expect, test } from "vitest";
import { plexus } from "../support/cli.ts";
import { upTo, useMeshes } from "../support/mesh.ts";
import { storedValues } from "../support/stored-events.ts";
import type * as Contracts from "./programs/sender-contracts.ts";
import { Basket, KINDS, Mailer, Notes, type Order } from "./programs/sender-contracts.ts";
import { openStore } from "./support/fixtures.ts";
import { startHost } from "./support/processes.ts";

const meshes = useMeshes();
const env = () => ({ PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name });
const PATIENT = { timeout: 60_000 };

/** For each change and kind, an order whose first host stops after a send of that kind. */
function drawOrders(): Order[] {
  const random = seededRandom(1);
  const below = (count: number) => Math.floor(random() * count);
  return (["none", "id", "value"] as const).flatMap((change) =>
    KINDS.map((last) => {
      const cut = 1 + below(7);
      const sends = upTo(8).map((at) => ({
        kind: at === cut - 1 ? last : KINDS[below(KINDS.length)]!,
        item: at === cut - 1 ? "last" : "ab"[below(2)]!, // so that many sends are equal
      }));
      return { key: `${change}-${last}`, sends, cut, change };
    }),
  );
}

function expectedOf({ key, sends, cut, change }: Order): string[] {
  const made = change === "value" ? sends.slice(0, cut) : sends;
  return made.map(({ kind, item }) => `${key} ${kind} ${item}`);
}

/** The reasons for which `plexus replay --open` says that today's program fails open events. */
async function predictedFailures(): Promise<string[]> {
  const program = join(import.meta.dirname, "programs", "sender.ts");
  const args = ["replay", "--open", "--json", "sender", "--definition", program];
  const { stdout } = await plexus(args, { env: env(), alone: true });
  const report = stdout.slice(stdout.indexOf("{")); // the handler prints too
  const { findings } = JSON.parse(report) as { findings: { verdict: string; why: string }[] };
  return findings.filter(({ verdict }) => verdict === "fails").map(({ why }) => why);
}

const sentBy = (host: NodeProcess, { key }: Order) =>
  host.waitForLine(`sent ${key}`, PATIENT.timeout);

const hostBasket = (mesh: Mesh, basket: typeof Basket) =>
  mesh.host(basket, {
    add: (text, context) => context.emit("added", text),
    list: (_, { state }) => state,
  });

test.for(["0.9.0", "0.10.0"] as const)(
  "no send without an id is repeated for the open events of %s",
  async (release) => {
    const orders = await openStore(meshes, release, "sends", async (old) => {
      const [mesh, drawn] = [await old.join(), drawOrders()];
      const contracts = old.module<typeof Contracts>("sender-contracts");
      const basket = await hostBasket(mesh, contracts.Basket);
      const first = await old.host("sender", "first");
      for (const order of drawn) await mesh.publish(contracts.Orders, order);
      await Promise.all(drawn.map((order) => sentBy(first, order)));
      await basket.drain();
      return drawn;
    });
    const mesh = await meshes.join();
    const mails: string[] = [];
    await mesh.host(Mailer, { mail: (text) => void mails.push(text) });
    await hostBasket(mesh, Basket);

    const changed = orders.filter(({ change }) => change === "value");
    const refused = expect.stringContaining("has no id, and its content differs") as unknown;
    // A replay stops at the read with which one of the changed orders begins.
    expect(await predictedFailures()).toEqual(changed.slice(1).map(() => refused));

    const next = await startHost(meshes, "sender", "next");
    await Promise.all(
      orders.filter((one) => !changed.includes(one)).map((one) => sentBy(next, one)),
    );
    const reasons = async () => (await mesh.tasks.deadLetters.list()).map((one) => one.message);
    await expect.poll(reasons, PATIENT).toEqual(changed.map(() => refused));

    const received = async () => {
      const baskets = await Promise.all(orders.map(({ key }) => mesh.get(Basket, key).list(0)));
      const notes = (await storedValues(mesh, Notes)) as string[];
      return [...notes, ...mails, ...baskets.flat()].toSorted();
    };
    const backlog = async () => (await mesh.queues.list()).some((queue) => queue.backlog > 0);
    await expect.poll(backlog, PATIENT).toBe(false);
    await expect.poll(received).toEqual(orders.flatMap(expectedOf).toSorted());

    const retry = ["dlq", "retry", "--all", "--run", "changed-sends", "--yes"];
    await plexus(retry, { env: env() });
    await Promise.all(changed.map((order) => sentBy(next, order)));
    const all = [
      ...orders.flatMap((order) => expectedOf({ ...order, change: "none" })),
      ...changed.map(({ key, sends, cut }) => `${key} ${sends[cut - 1]!.kind} changed`),
    ];
    await expect.poll(received, PATIENT).toEqual(all.toSorted());
  },
);
