import { sleep } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { END, MemoryCheckpointer, START, StateGraph } from "../index.ts";

/** Takes its time to take a thread and to give it back, as a broker does. */
class Slow extends MemoryCheckpointer {
  override async own(...args: Parameters<MemoryCheckpointer["own"]>) {
    const owned = await super.own(...args);
    const giveBack = owned[Symbol.asyncDispose].bind(owned);
    owned[Symbol.asyncDispose] = () => sleep(10).then(giveBack);
    await sleep(10);
    return owned;
  }
}

test("calls that repeat one another take the thread in turn, whenever they come", async () => {
  const graph = new StateGraph({ n: z.number() })
    .addNode("add", ({ n }) => ({ n: n + 1 }))
    .addEdge(START, "add")
    .addEdge("add", END)
    .compile({ checkpointer: new Slow() });
  const calls = Array.from({ length: 30 }, async (_, at) => {
    await sleep(3 * at);
    return graph.invoke({ n: 1 }, { thread: "one", id: "same" });
  });
  for (const run of await Promise.all(calls)) expect(run).toMatchObject({ output: { n: 2 } });
});

/** Releases its first thread, and then reports that the release has failed. */
class FailingRelease extends MemoryCheckpointer {
  #hasFailed = false;

  override async own(...args: Parameters<MemoryCheckpointer["own"]>) {
    const owned = await super.own(...args);
    if (this.#hasFailed) return owned;
    this.#hasFailed = true;
    const release = owned[Symbol.asyncDispose].bind(owned);
    owned[Symbol.asyncDispose] = async () => {
      await release();
      throw new Error("the store is down");
    };
    return owned;
  }
}

test("a thread takes another run after its release has failed", async () => {
  const graph = new StateGraph({ n: z.number() })
    .addNode("add", ({ n }) => ({ n: n + 1 }))
    .addEdge(START, "add")
    .addEdge("add", END)
    .compile({ checkpointer: new FailingRelease() });

  await expect(graph.invoke({ n: 1 }, { thread: "one" })).rejects.toThrow("the store is down");

  expect((await graph.invoke({ n: 5 }, { thread: "one" })).output).toEqual({ n: 6 });
});
