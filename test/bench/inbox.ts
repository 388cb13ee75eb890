// node --conditions=plexus-source test/bench/inbox.ts [runs]: how long the inbox takes while half of all runs ask.
import { connect } from "@plexus/mesh";
import { startBroker } from "@plexus/testing";
import { END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { z } from "zod";

const RUNS = Number(process.argv[2] ?? 10_000);
const BAR_MS = 1_000;
const graph = new StateGraph({ asks: z.boolean() }, { name: "review" })
  .addNode("ask", ({ asks }, ctx) => ({ asks: asks && ctx.interrupt("Go on?", z.boolean()) }))
  .addEdge(START, "ask")
  .addEdge("ask", END)
  .compile();

await using broker = await startBroker();
await using host = await connect({ servers: broker.url });
await hostGraph(host, graph);
const runs = remoteGraph(host, graph);
for (let begun = 0; begun < RUNS; begun += 50) {
  await Promise.all(Array.from({ length: 50 }, (_, n) => runs.invoke({ asks: n % 2 === 0 })));
}

async function timed<T>(what: string, work: () => Promise<T>): Promise<T> {
  const [start, before] = [performance.now(), process.cpuUsage()];
  const result = await work();
  const [ms, { user, system }] = [performance.now() - start, process.cpuUsage(before)];
  process.stdout.write(
    `${what}: ${ms.toFixed(0)} ms (bar ${BAR_MS}), ${((user + system) / 1_000).toFixed(0)} ms of CPU\n`,
  );
  if (ms > BAR_MS) process.exitCode = 1;
  return result;
}

await using reader = await connect({ servers: broker.url });
const { questions } = reader;
const first = await timed(`first page among ${RUNS} runs`, () => questions.list());
await timed("the same again", () => questions.list());
await timed("next page", () => questions.list({ cursor: first.next }));
await timed("an answer", () => questions.answer(first.questions[0]!.id, true));
await timed("closed questions", () => questions.list({ state: "closed" }));
