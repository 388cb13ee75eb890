import { join } from "node:path";
import { seededRandom } from "@plexus/testing";
import { expect, test } from "vitest";
import { plexus } from "../support/cli.ts";
import { upTo, useMeshes } from "../support/mesh.ts";
import { storedValues } from "../support/stored-events.ts";
import { start, type Build } from "./processes.ts";
import { Basket, KINDS, Mailer, Notes, Orders, type Order } from "./programs/sender-contracts.ts";
import { NINTH_RELEASE, hasRelease } from "./released-build.ts";

const meshes = useMeshes();
const SEED = Number(process.env["PLEXUS_SIM_SEED"] ?? 1);
const env = () => ({ PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name });
const PATIENT = { timeout: 60_000 };

/** For each change and kind, an order whose first host stops after a send of that kind. */
function drawOrders(changes: readonly Order["change"][]): Order[] {
  const random = seededRandom(SEED);
  const below = (count: number) => Math.floor(random() * count);
  return changes.flatMap((change) =>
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

test
  .skipIf(!hasRelease)
  .for<[string, Build, Build, Order["change"][]]>([
    ["0.9.0 to today", NINTH_RELEASE, "current", ["none", "id", "value"]],
  ])(
  "no send without an id is repeated when open events move from %s",
  { timeout: 120_000 },
  async ([, from, to, changes]) => {
    const mesh = await meshes.join();
    const mails: string[] = [];
    await mesh.host(Mailer, { mail: (text) => void mails.push(text) });
    await mesh.host(Basket, {
      add: (text, context) => context.emit("added", text),
      list: (_, { state }) => state,
    });
    const orders = drawOrders(changes);
    await using first = start(meshes, from, "sender", "first");
    await first.waitForLine("ready", PATIENT.timeout);
    for (const order of orders) await mesh.publish(Orders, order);
    const sentBy = (host: typeof first, { key }: Order) =>
      host.waitForLine(`sent ${key}`, PATIENT.timeout);
    await Promise.all(orders.map((order) => sentBy(first, order)));
    process.kill(first.pid, "SIGKILL");

    const changed = orders.filter(({ change }) => change === "value");
    const refused = expect.stringContaining("has no id, and its content differs") as unknown;
    // A replay stops at the read with which one of the changed orders begins.
    expect(await predictedFailures()).toEqual(changed.slice(1).map(() => refused));

    await using next = start(meshes, to, "sender", "next");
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
    if (changed.length > 0) await plexus(retry, { env: env() });
    await Promise.all(changed.map((order) => sentBy(next, order)));
    const all = [
      ...orders.flatMap((order) => expectedOf({ ...order, change: "none" })),
      ...changed.map(({ key, sends, cut }) => `${key} ${sends[cut - 1]!.kind} changed`),
    ];
    await expect.poll(received, PATIENT).toEqual(all.toSorted());
  },
);
