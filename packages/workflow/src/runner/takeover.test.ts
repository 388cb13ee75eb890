import { MeshError, type Checkpointer, type ThreadHandover } from "@plexus/core";
import { expect, test, vi } from "vitest";
import { END, START, MemoryCheckpointer, StateGraph } from "../index.ts";

test("a process that leaves a thread before it has repeated a lost step passes the cause on", async () => {
  const memory = new MemoryCheckpointer();
  const moved = new MeshError("FENCED", "moved");
  const node = vi.fn<() => Promise<never>>(() => new Promise(() => {}));
  const graph = new StateGraph({}, { name: "stuck" })
    .addNode("pay", node)
    .addEdge(START, "pay")
    .addEdge("pay", END)
    .compile({ checkpointer: memory, durability: "sync" });
  const first = graph.invoke({}, { thread: "t" }).catch((error: unknown) => error);
  await expect.poll(() => node.mock.calls.length).toBe(1);
  await graph.leave(["t"], moved, 0);
  expect(await first).toBe(moved);

  const left = vi.fn<ThreadHandover["left"]>();
  const handover: ThreadHandover = {
    doubtful: false,
    confirm: async () => {},
    left,
    interrupted: "host_lost",
    repeats() {},
    offering: undefined,
    offer() {},
    // The last thing before the step is executed again.
    takeOffers: async () => void heir.leave(["t"], moved),
  };
  const checkpointer: Checkpointer = {
    own: async (thread) => Object.assign(await memory.own(thread), { handover }),
    read: (thread, range) => memory.read(thread, range),
    list: () => memory.list(),
  };
  const heir = graph.with({ checkpointer });
  await expect(heir.resume("t")).rejects.toBe(moved);
  expect(node).toHaveBeenCalledTimes(1);
  expect(left).toHaveBeenCalledWith("host_lost");
});
