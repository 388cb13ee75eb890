import { agent, keepWaiting, sleep, currentWork } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { gate, silent, useMeshes } from "../../../../../../test/support/mesh.ts";

// A broker that accepts leaf nodes delivers to a withdrawn pull for 2 s.
const meshes = useMeshes({ config: { leafnodes: { listen: "127.0.0.1:-1" } } });

const task = { input: z.null(), output: z.void(), durable: true } as const;
const Printer = agent("printer", { capabilities: { book: task, page: task } });
const IDLE = { book() {}, page() {} };
/** Does to the running handler what a call of a model does. */
const ask = () => keepWaiting(currentWork())();

/** Joins the mesh, and collects the warnings about repeated work. */
function join(repeats: string[]) {
  const warn = (_: unknown, text = "") => void (text.includes("again") && repeats.push(text));
  const log = { ...silent, warn, child: () => log };
  return meshes.join({ log });
}

test.each(["before", "after"])(
  "a task that a drained host's pull swallows is no repeat for a host that starts %s it",
  async (when) => {
    const repeats: string[] = [];
    const [old, next] = [await join(repeats), await join(repeats)];
    const leaving = await old.host(Printer, IDLE);
    await sleep(100); // its poll is open, and so the first in line
    if (when === "before") await next.host(Printer, IDLE);
    await leaving.drain();
    const page = await next.submit(Printer, "page", null);
    if (when === "after") await (await join(repeats)).host(Printer, IDLE);
    await page.result();
    expect(repeats).toEqual([]);
  },
);

test.each([
  ["returns a parent that only waits", "nothing", "1h", 0],
  ["waits for a parent that has asked a model outside an effect", "model", "2s", 1],
  ["waits for a parent whose child has no key", "child", "2s", 1],
] as const)("a drain %s", async (_, unrecorded, drainTimeout, expected) => {
  const repeats: string[] = [];
  const mesh = await join(repeats);
  const waiting = gate();
  const start = () =>
    mesh.host(
      Printer,
      {
        async book(_input, context) {
          if (unrecorded === "model") ask();
          else await context.effect(["plan"], ask);
          const options = unrecorded === "child" ? {} : { key: "one" };
          const page = await mesh.submit(Printer, "page", null, options);
          waiting.open();
          await page.result();
        },
        page() {},
      },
      { drainTimeout },
    );
  await mesh.queues.pause("printer.page");
  const leaving = await start();
  const book = await mesh.submit(Printer, "book", null);
  await waiting.opened;
  await leaving.drain();
  await mesh.queues.resume("printer.page");
  await start();
  await book.result();
  const overruns = repeats.filter((text) => text.includes("the drain has run out of time"));
  expect([overruns.length, repeats.length]).toEqual([expected, 2 * expected]);
});
