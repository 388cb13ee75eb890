import { once } from "node:events";
import { agent, state, topic } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { z } from "zod";

export const Orders = topic("orders.{shop}", {
  schema: z.object({ shop: z.string(), n: z.int() }),
  durable: true,
});
export const Ticks = topic("ticks", { schema: z.int() });
export const Flags = state("flags", { schema: z.int() });

const nothing = { input: z.void(), output: z.string() };
export const Desk = agent("desk", {
  capabilities: {
    add: { input: z.object({ a: z.int(), b: z.int() }), output: z.object({ sum: z.int() }) },
    year: { input: z.date(), output: z.int() },
    echo: { input: z.unknown(), output: z.unknown() },
    maybe: { input: z.void(), output: z.object({ n: z.int() }).nullable() },
    spell: { input: z.string(), output: z.int(), stream: z.string() },
    wait: nothing,
    drip: { ...nothing, stream: z.string() },
    work: { ...nothing, durable: true },
  },
});

/** `wait`, `drip` and `work` go on until `finish()`, or until they are canceled. */
export async function hostDesk(mesh: Mesh) {
  const { promise, resolve } = Promise.withResolvers<void>();
  const signals: AbortSignal[] = [];
  const wait = async (_: unknown, { signal }: { signal: AbortSignal }) => {
    signals.push(signal);
    await Promise.race([promise, once(signal, "abort")]);
    return "done";
  };
  const hosted = await mesh.host(
    Desk,
    {
      add: ({ a, b }) => ({ sum: a + b }),
      year: (date) => date.getUTCFullYear(),
      echo: (value) => value,
      maybe: () => ({ n: 1 }),
      async *spell(word) {
        yield* word;
        return word.length;
      },
      wait,
      async *drip(input, context) {
        yield "drop";
        return wait(input, context);
      },
      work(input, context) {
        context.progress(0.5, "half");
        return wait(input, context);
      },
    },
    { drainTimeout: "100ms" },
  );
  return { hosted, signals, finish: resolve };
}

/** An agent whose capabilities answer with their full names. */
export function hostNamed(mesh: Mesh, name: string, ...capabilities: string[]) {
  return mesh.host(
    agent(name, { capabilities: Object.fromEntries(capabilities.map((one) => [one, nothing])) }),
    Object.fromEntries(capabilities.map((one) => [one, () => `${name}.${one}`])),
  );
}
