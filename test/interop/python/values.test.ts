import { join } from "node:path";
import { agent, state } from "@plexus/core";
import { forward } from "@plexus/gateway";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { freePort } from "../../support/free-port.ts";
import { useMeshes } from "../../support/mesh.ts";
import { noPython, startPython } from "../../support/python.ts";

const Line = z.object({ sku: z.string() });
const Older = state("carts", { schema: z.object({ lines: z.array(Line) }) });
const Newer = state("carts", {
  schema: z.object({ lines: z.array(Line.extend({ added: z.date() })), cents: z.bigint() }),
});
const call = { input: z.object({}), output: z.unknown() };
const Shop = agent("shop", { capabilities: { turn: { ...call, durable: true }, version: call } });

describe.skipIf(noPython)("values of the Python package", { timeout: 120_000 }, () => {
  const t = useMeshes();

  test("a made id, a dict's order and newer fields outlast a change of the host", async () => {
    const [mesh, newer, port] = await Promise.all([t.join(), t.join(), freePort()]);
    const file = join(import.meta.dirname, "values.py");
    await using _ = await startPython(file, port, { SERVICE_SECRET: "ours" });
    const to = (name: string) =>
      forward(`http://127.0.0.1:${port}/${name}`, { secret: "ours", states: [Older] });
    const host = () => mesh.host(Shop, { turn: to("turn"), version: to("version") });
    const first = await host();
    const lines = ["a", "b"].map((sku, n) => ({ sku, added: new Date(n) }));
    await newer.state(Newer).set("c", { lines, cents: 5n });

    const task = await mesh.submit(Shop, "turn", {});
    const open = async () => (await mesh.questions.list({ state: "open" })).questions;
    await expect.poll(open, { timeout: 60_000 }).toHaveLength(1);
    await first.drain();
    await host();
    await mesh.questions.answer((await open())[0]!.id, true, { by: "ada" });

    expect(await task.result()).toEqual([true, [30, 4, 100]]);
    const cart = await newer.state(Newer).get("c");
    expect(cart?.value).toEqual({ lines: lines.toReversed(), cents: 5n });
    expect(await mesh.get(Shop).version({})).toBe(4);
  });
});
