import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "@plexus/mesh";
import { spawnNode } from "@plexus/testing";
import { startBrokers } from "../brokers.ts";
import { quiet } from "../quiet.ts";
import { Tickets, type Ticket } from "./contracts.ts";
import { reaches } from "./progress.ts";

type Kind = "single" | "cluster";

const AT_ONCE = 5_000;
const OTHERS = 100;
const QUIET_MS = 2_000; // a host whose position stands still for this long has read all that it will

async function startHost(kind: Kind) {
  await using stack = new AsyncDisposableStack();
  const { servers } = stack.use(await startBrokers(kind));
  const host = stack.use(
    spawnNode(new URL("../agents/backlog-host.ts", import.meta.url), {
      env: {
        PLEXUS_SERVERS: servers,
        NODE_OPTIONS: `${process.env["NODE_OPTIONS"] ?? ""} --expose-gc`,
      },
    }),
  );
  const mesh = stack.use(await connect({ servers, name: "customers", http: false, log: quiet }));
  await host.waitForLine("ready", 120_000);
  const publish = async (from: number, to: number, ticket: (n: number) => Ticket) => {
    for (let n = from; n < to; n += AT_ONCE) {
      const some = Array.from({ length: Math.min(AT_ONCE, to - n) }, (_, i) => ticket(n + i));
      await Promise.all(some.map((one) => mesh.publish(Tickets, one, { timeout: "2m" })));
    }
  };
  return Object.assign(stack.move(), { host, mesh, publish });
}

/** Publishes events of other keys behind a key that waits for a person and a key with a long backlog. Lists what went wrong. */
export async function runBlockedKeys(kind: Kind, backlog: number) {
  await using started = await startHost(kind);
  const { host, mesh, publish } = started;
  const lines: string[] = [];
  void Array.fromAsync(host.lines(), (line) => lines.push(line));
  const handled = (key: string) => lines.filter((line) => line.startsWith(`handled ${key}`));
  await publish(0, 3, (n) => ({ customer: "asking", n }));
  await publish(0, backlog, (n) => ({ customer: "busy", n }));
  const beganMs = performance.now();
  await publish(0, OTHERS, (n) => ({ customer: `other${n}`, n: 0 }));
  await reaches(() => handled("other").length, OTHERS);
  const othersMs = Math.round(performance.now() - beganMs);
  const broken: string[] = [];
  if (handled("other").length !== OTHERS)
    broken.push(`${handled("other").length} of ${OTHERS} other keys were handled`);
  if (handled("asking").length > 0) broken.push("a key went on before the person had answered");
  const open = async () => (await mesh.questions.list()).questions;
  await reaches(async () => (await open()).length, 1, 200);
  for (const { id } of await open()) await mesh.questions.answer(id, true);
  await reaches(() => Math.min(handled("asking").length, 3 * handled("busy").length), 3);
  if (handled("asking").length !== 3) broken.push("a key did not go on after the answer");
  for (const key of ["asking", "busy"]) {
    if (handled(key).some((line, n) => !line.endsWith(`/${n}`)))
      broken.push(`the key ${key} ran out of order`);
  }
  return { others: OTHERS, othersMs, broken };
}

/** Returns the bytes of the only host's heap and buffers after a garbage collection, for each number of waiting events. */
export async function measureMemory(kind: Kind, keys: number, sizes: readonly number[]) {
  await using started = await startHost(kind);
  const { host, mesh, publish } = started;
  const bytes: number[] = [];
  for (const [i, size] of sizes.entries()) {
    await publish(sizes[i - 1] ?? 0, size, (n) => ({ customer: `endless${n % keys}`, n }));
    await reaches(async () => {
      await sleep(QUIET_MS);
      const askedAt = Date.now();
      const { pending, ackPending, lastActive = 0 } = (await mesh.topics.lag(Tickets))[0]!;
      if (pending + ackPending !== size)
        throw new Error(`${pending + ackPending} of ${size} events are open`);
      return askedAt - lastActive;
    }, QUIET_MS);
    process.kill(host.pid, "SIGUSR2");
    bytes.push(Number((await host.waitForLine(`memory ${i + 1} `)).split(" ")[2]));
  }
  return bytes;
}
