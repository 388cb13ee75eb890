import { inspect } from "node:util";
import { runInNewContext } from "node:vm";
import { MeshError, agent, entity, journal, state, topic } from "@plexus/core";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../../../../test/support/mesh.ts";
import type { TaskContext } from "../../runtime/handler-context.ts";

const meshes = useMeshes();

const Clerk = agent("clerk", {
  capabilities: {
    work: {
      input: z.any(),
      output: z.any(),
      durable: { retry: { attempts: 3, first: 5, max: 20 } },
    },
  },
});

describe("an effect", () => {
  test.each<[string, () => unknown]>([
    ["a Buffer", () => Buffer.from("key")],
    ["bytes", () => ({ bytes: Uint8Array.of(1, 2) })],
    [
      "undefined in a list, a Map and a field",
      () => [undefined, new Map([[1, undefined]]), { a: undefined }],
    ],
    ["−0", () => ({ n: -0 })],
    ["an object without a prototype", () => Object.assign(Object.create(null) as object, { a: 1 })],
    [
      "a getter that counts",
      () => {
        let asked = 0;
        return {
          get next(): number {
            return ++asked;
          },
        };
      },
    ],
    [
      "a Set and a Date of another realm",
      () => runInNewContext("[new Set([1]), new Date(7)]") as unknown,
    ],
    ["nothing", () => undefined],
  ])("that comes to %s is the same in every attempt, and in a call", async (_, run) => {
    const mesh = await meshes.join();
    const seen: string[] = [];
    const work = async (_input: unknown, context: TaskContext): Promise<void> => {
      const value = await context.effect("make", run);
      seen.push(inspect(value), inspect(value)); // twice: looking at it must not change it
      if (Array.isArray(value)) value.push("of this attempt alone");
      if (context.attempt < 3 && seen.length < 6) {
        throw new MeshError("CONFLICT", "once more", { retryable: true });
      }
    };
    await mesh.host(Clerk, { work });
    await (await mesh.submit(Clerk, "work", 1)).result();
    await mesh.get(Clerk).work(1);
    expect(seen).toHaveLength(8);
    expect(new Set(seen).size).toBe(1);
  });

  test("may have one name in a loop: each item is recorded, and has a key of its own, in tasks and calls", async () => {
    const mesh = await meshes.join();
    const keys: string[] = [];
    const work = async (items: string[], context: TaskContext): Promise<string[]> => {
      const receipts: string[] = [];
      for (const item of items) {
        receipts.push(
          await context.effect(["charge", item], (key) => {
            keys.push(key);
            return `paid ${item}`;
          }),
        );
      }
      if (context.attempt === 1 && items.length === 3) {
        throw new MeshError("CONFLICT", "once more", { retryable: true });
      }
      return receipts;
    };
    await mesh.host(Clerk, { work });
    const task = await mesh.submit(Clerk, "work", ["a", "b", "c"]);
    expect(await task.result()).toEqual(["paid a", "paid b", "paid c"]);
    expect(keys).toEqual(Array(3).fill(expect.stringContaining(`${task.id}:charge@`)));
    expect(await mesh.get(Clerk).work(["d", "e"])).toEqual(["paid d", "paid e"]);
    expect(new Set(keys).size).toBe(5);
  });
});

test("an entity folds an event as its next owner will read it", async () => {
  const Files = entity("files", {
    state: z.object({ kinds: z.array(z.string()) }),
    initial: { kinds: [] },
    events: { added: z.object({ content: z.instanceof(Uint8Array) }) },
    fold: {
      added: ({ kinds }, { content }) => ({ kinds: [...kinds, content.constructor.name] }),
    },
    commands: {
      add: { input: z.string(), output: z.void() },
      kinds: { input: z.void(), output: z.array(z.string()) },
    },
  });
  const mesh = await meshes.join();
  await mesh.host(Files, {
    add: (text, context) => context.emit("added", { content: Buffer.from(text) }),
    kinds: (_, { state: { kinds } }) => kinds,
  });
  await mesh.get(Files, "a").add("x");
  expect(await mesh.get(Files, "a").kinds()).toEqual(["Uint8Array"]);
});

describe("a shared state", () => {
  const Share = state("share", { schema: z.number() });
  const Anything = state("anything", { schema: z.any() });

  test("keeps what is there when it is to be set to undefined", async () => {
    const share = (await meshes.join()).state(Share);
    await share.set("ada", 0.5);
    const config: { share?: number; shaer?: number } = { share: 0.7 };
    await expect(share.set("ada", config.shaer as number)).rejects.toMatchObject({
      code: "INVALID_INPUT",
      message: expect.stringContaining("remove()"),
    });
    expect((await share.get("ada"))?.value).toBe(0.5);
    expect(await share.update("ada", () => undefined)).toBeUndefined();
    expect(await share.get("ada")).toBeUndefined();
  });

  test("resolves a write with what everybody will read", async () => {
    const [mine, theirs] = [await meshes.join(), await meshes.join()];
    const value = { bytes: Buffer.from("a"), list: [undefined, -0], gone: undefined };
    const written = await mine.state(Anything).set("k", value);
    expect(written.value).toStrictEqual({ bytes: Uint8Array.of(97), list: [null, 0] });
    expect((await mine.state(Anything).get("k"))?.value).toStrictEqual(written.value);
    expect((await theirs.state(Anything).get("k"))?.value).toStrictEqual(written.value);
  });
});

describe("a value is checked in the form in which it arrives", () => {
  const Times = z.array(z.date().optional());
  const Visits = topic("visits", { schema: Times });
  const Stays = topic("stays", { schema: Times, durable: true });
  const Log = journal("log", { events: { visited: Times } });
  const Seen = state("seen", { schema: Times });
  const Guide = agent("guide", {
    capabilities: { lead: { input: Times, output: z.number(), durable: true } },
  });

  const everywhere = async (
    value: (Date | undefined)[],
  ): Promise<PromiseSettledResult<unknown>[]> => {
    const mesh = await meshes.join();
    return Promise.allSettled([
      mesh.publish(Visits, value),
      mesh.publish(Stays, value),
      mesh.journal(Log).append("k", { type: "visited", data: value }),
      mesh.state(Seen).set("k", value),
      mesh.submit(Guide, "lead", value),
    ]);
  };

  test("dates of another realm are taken by topics, journals, states and tasks", async () => {
    const foreign = runInNewContext("[new Date(5)]") as Date[];
    expect((await everywhere(foreign)).map(({ status }) => status)).toEqual(
      Array.from({ length: 5 }, () => "fulfilled"),
    );
  });

  test("undefined in a list, which arrives as null, is refused where null is", async () => {
    const refused = await everywhere([undefined]);
    expect(refused).toEqual(
      refused.map(() => ({
        status: "rejected",
        reason: expect.objectContaining({ code: "INVALID_INPUT" }),
      })),
    );
  });
});
