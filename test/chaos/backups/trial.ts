import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { settledWithin, sleep } from "@plexus/core";
import { connect, type Mesh } from "@plexus/mesh";
import { backUpMesh, restoreMesh } from "@plexus/mesh/backup";
import { startBrokers } from "../brokers.ts";
import { quiet } from "../quiet.ts";
import { Commands, Counter, Desk, Entries, Events, Keys, STAGES, hostShop } from "./shop.ts";

type Brokers = Parameters<typeof startBrokers>[0];

const CUSTOMERS = 5;
const PAUSE_MS = 200; // the longest pause between two orders of a customer
const COUNT_MS = 5;
const PATIENCE_MS = 120_000;

const access = (servers: string) => ({ servers: servers.split(","), timeoutMs: 30_000 });
const joinAt = (servers: string) => connect({ servers, http: false, log: quiet });

/** Backs up a working shop, restores it, and lets it finish. An order of which anything is known must then have all its receipts. */
export async function runTrial(from: Brokers, to: Brokers, random: () => number) {
  const folder = await mkdtemp(join(tmpdir(), "plexus-backups-"));
  try {
    const { confirmed, countTasks, instant } = await backUpUnderLoad(from, folder, random);
    await using brokers = await startBrokers(to);
    await restoreMesh(folder, access(brokers.servers));
    await using mesh = await joinAt(brokers.servers);
    const broken = instant!.missedIn.map((stream) => `the backup has missed writes to ${stream}`);
    const read = async (key: string) => (await mesh.state(Counter).get(key))?.value ?? NaN;
    const [asked, counted] = [await read("asked"), await read("counted")];
    if (!(asked === counted || asked === counted + 1))
      broken.push(`${counted} of ${asked} are counted`);
    // The task that has written the counter must be known, whether it has ended or not.
    await mesh.tasks
      .get(countTasks[counted]!)
      .status()
      .catch(() => broken.push(`task ${counted} is lost`));
    const unfinished = new Set<string>();
    await using _ = await hostShop(mesh, (order) => unfinished.add(order));
    let found = await audit(mesh, confirmed);
    for (const until = Date.now() + PATIENCE_MS; found.broken.length > 0 && Date.now() < until;) {
      await sleep(1_000);
      found = await audit(mesh, confirmed);
    }
    return {
      orders: found.orders,
      continued: unfinished.size,
      broken: [...broken, ...found.broken],
    };
  } finally {
    await rm(folder, { recursive: true });
  }
}

async function backUpUnderLoad(kind: Brokers, folder: string, random: () => number) {
  await using brokers = await startBrokers(kind);
  await using mesh = await joinAt(brokers.servers);
  const waiting = new Map<string, () => void>();
  await using _ = await hostShop(mesh, (order) => waiting.get(order)?.());
  const [placed, countTasks]: [string[], string[]] = [[], []];
  const [ended, warm] = [new AbortController(), Promise.withResolvers<void>()];
  const customer = async (): Promise<void> => {
    while (!ended.signal.aborted) {
      const [order, delivery] = [`o${waiting.size}`, Promise.withResolvers<void>()];
      waiting.set(order, delivery.resolve);
      await mesh.submit(Desk, "place", order);
      placed.push(order);
      await settledWithin(delivery.promise, PATIENCE_MS);
      warm.resolve();
      await sleep(random() * PAUSE_MS);
    }
  };
  const count = async (): Promise<void> => {
    await mesh.state(Counter).set("asked", countTasks.length);
    const task = await mesh.submit(Desk, "count", countTasks.length);
    countTasks.push(task.id);
    await task.result();
  };
  const counter = async (): Promise<void> => {
    for (await warm.promise; !ended.signal.aborted; await sleep(COUNT_MS)) await count();
  };
  await count();
  const load = Promise.all([counter(), ...Array.from({ length: CUSTOMERS }, customer)]);
  try {
    await Promise.race([warm.promise, load]);
    const confirmed = [...placed];
    return {
      confirmed,
      countTasks,
      ...(await backUpMesh("plexus", folder, access(brokers.servers))),
    };
  } finally {
    ended.abort();
    await load;
  }
}

async function audit(mesh: Mesh, confirmed: readonly string[]) {
  const events: string[] = [];
  await using replay = await mesh.subscribe(Events, (id) => void events.push(id), { from: "all" });
  await replay.caughtUp;
  const entries = await Array.fromAsync(mesh.journal(Entries).read(), ({ key }) => key);
  const places = {
    events,
    entries: [...new Set(entries)], // an append that was under way is repeated, as after a crash
    keys: await mesh.state(Keys).keys(),
    commands: await mesh.get(Commands, "all").read(null),
  };
  const known = Object.values(places).flatMap((ids) => ids.map((id) => id.split("-")[0]!));
  const orders = [...new Set([...confirmed, ...known])];
  const receipts = orders.flatMap((order) => STAGES.map((stage) => `${order}-${stage}`));
  const broken = Object.entries(places).flatMap(([place, ids]) =>
    receipts.flatMap((id) => {
      const { length } = ids.filter((one) => one === id);
      return length === 1 ? [] : `${id} has ${length} ${place}`;
    }),
  );
  for (const { id } of await mesh.tasks.deadLetters.list()) broken.push(`${id} is a dead letter`);
  return { orders: orders.length, broken };
}
