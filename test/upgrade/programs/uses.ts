import { setTimeout as sleep } from "node:timers/promises";
import type { Mesh } from "@plexus/mesh";
import { Command, remoteGraph } from "@plexus/workflow";
import { Account, Desk, Fills, Flags } from "./contracts.ts";
import { waitForDesks } from "./desks.ts";
import { review } from "./review.ts";

const placed = new Date("2026-12-19T12:00:00Z");
const distinct = (names: readonly string[]): string[] => [...new Set(names)].toSorted();

/** Uses a mesh whose hosts are of both builds, called "old" and "new". Returns what it has seen. */
export async function useEverything(
  mesh: Mesh,
  me: string,
  { moves, threads }: { moves: number; threads: number },
): Promise<unknown> {
  await waitForDesks(mesh, 2);
  const seen: Record<string, unknown> = {};
  const desk = mesh.get(Desk);

  const both = performance.now() + 60_000; // an instance that was slow once is left alone for some seconds
  const answered: string[] = [];
  while (distinct(answered).length < 2 && performance.now() < both) {
    const answers = await Promise.all(Array.from({ length: 64 }, () => desk.price("SPX")));
    answered.push(...answers.map(({ by }) => by));
  }
  seen["calls"] = distinct(answered);

  const streamed: string[] = [];
  while (distinct(streamed).length < 2 && performance.now() < both) {
    const stream = desk.count.stream(20);
    let sum = 0;
    for await (const number of stream) sum += number;
    if (sum !== 210) throw new Error(`A stream brought ${sum}.`);
    streamed.push(await stream.result);
  }
  seen["streams"] = distinct(streamed);

  const settled: string[] = [];
  for (let round = 0; distinct(settled).length < 2 && performance.now() < both; round++) {
    const tasks = await Promise.all(
      Array.from({ length: 32 }, (_, n) =>
        mesh.submit(Desk, "settle", { id: `${me} ${round} ${n}`, cents: n, placed }),
      ),
    );
    for (const task of tasks) settled.push((await task.result()).by);
  }
  seen["tasks"] = distinct(settled);

  const account = mesh.get(Account, "shared");
  for (let n = 0; n < moves; n++) await account.move(1, { id: `${me} ${n}` });

  const flags = mesh.state(Flags);
  for (let n = 0; n < 20; n++) {
    await flags.update("count", (now) => ({ share: (now?.share ?? 0) + 1, since: placed }));
  }

  let inside = 0;
  for (let n = 0; n < 5; n++) {
    const lock = await mesh.lock("one at a time", { intent: `turn ${n} of ${me}`, wait: "30s" });
    const before = (await flags.get("inside"))?.value.share ?? 0;
    inside = Math.max(inside, before);
    await flags.set("inside", { share: before + 1, since: placed }, { fence: lock.token });
    await sleep(10);
    await flags.set("inside", { share: before, since: placed }, { fence: lock.token });
    await lock.release();
  }
  seen["others inside the lock"] = inside;

  for (let n = 0; n < 20; n++) await mesh.publish(Fills, { account: me, n });

  const shop = mesh.workspace("shared", { agent: me });
  for (let n = 0; n < 5; n++) {
    await shop.transact({ message: `line ${n} of ${me}`, retry: true }, async (files) => {
      const log = await files.find("log.txt");
      files.write("log.txt", `${log?.text ?? ""}${me} ${n}\n`);
    });
  }

  const graph = remoteGraph(mesh, review);
  const runs: string[] = [];
  for (let n = 0; n < threads; n++) {
    const thread = `${me}-${n}`;
    await graph.invoke({}, { thread });
    runs.push((await graph.invoke(new Command({ resume: "yes" }), { thread })).status);
  }
  seen["runs"] = distinct(runs);
  return seen;
}
