import { join } from "node:path";
import { agent, entity, state } from "@plexus/core";
import { forward } from "@plexus/gateway";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { freePort } from "../../support/free-port.ts";
import { useMeshes } from "../../support/mesh.ts";
import { noPython, startPython } from "../../support/python.ts";

const Sums = state("sums", { schema: z.int() });
const Stock = entity("stock", {
  state: z.int(),
  initial: 0,
  events: { added: z.int() },
  fold: { added: (count, more) => count + more },
  commands: { add: { input: z.int(), output: z.int() } },
  partitions: 1,
});
const Counter = agent("counter", {
  capabilities: {
    square: { input: z.int(), output: z.int(), durable: true },
    total: { input: z.array(z.int()), output: z.unknown(), durable: true },
  },
});

describe.skipIf(noPython)("the context of the Python package", { timeout: 120_000 }, () => {
  const t = useMeshes();

  test("takes each kind of step once, although the handler waits several times", async () => {
    const [mesh, port] = await Promise.all([t.join(), freePort()]);
    const file = join(import.meta.dirname, "steps.py");
    await using service = await startPython(file, port, { SERVICE_SECRET: "ours" });
    const options = { secret: "ours", states: [Sums], entities: [Stock] };
    const at = (name: string) => `http://127.0.0.1:${port}/counter/${name}`;
    await mesh.host(Stock, {
      add: (more, context) => (context.emit("added", more), context.state),
    });
    await mesh.host(Counter, {
      square: forward(at("square"), options),
      total: forward(at("total"), options),
    });

    const task = await mesh.submit(Counter, "total", [1, 2, -3, 4]);
    const open = async () => (await mesh.questions.list({ state: "open" })).questions;
    await expect.poll(open, { timeout: 60_000 }).toHaveLength(1);
    await mesh.questions.answer((await open())[0]!.id, { factor: 10 }, { by: "ada" });

    expect(await task.result()).toEqual([210, 2, "ada"]);
    expect((await mesh.state(Sums).get("squares"))?.value).toBe(21);
    expect(await mesh.get(Stock, "bolts").add(0)).toBe(2);
    expect(service.output.stdout.match(/It is negative/g)).toHaveLength(1);
    expect(service.output.stderr).not.toMatch(/never (retrieved|awaited)|handler total/);
  });
});
