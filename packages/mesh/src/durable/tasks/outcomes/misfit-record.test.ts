import { agent } from "@plexus/core";
import { expect, expectTypeOf, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../../../../../test/support/mesh.ts";
import type { TaskContext } from "../../../base/context.ts";

const meshes = useMeshes();
const Shop = agent("shop", {
  capabilities: {
    order: { input: z.void(), output: z.unknown(), durable: { retry: { attempts: 1 } } },
    quote: { input: z.void(), output: z.number() },
  },
});

/** Hosts whose effect returns the number of its runs, and whose schemas differ. */
function releases() {
  const executions: string[] = [];
  let runs = 0;
  async function host(name: string, schema: z.ZodType) {
    const mesh = await meshes.join();
    const hosted = await mesh.host(Shop, {
      async order(_, context) {
        executions.push(name);
        const held = await context.effect(["reserve"], () => ++runs, { schema }).catch(() => 0);
        return { held, name, attempt: context.attempt };
      },
      async quote(_, context) {
        const price = (context as TaskContext).effect(["price"], () => "4", { schema: z.number() });
        expectTypeOf(price).resolves.toBeNumber();
        return price.catch(() => 0);
      },
    });
    return hosted;
  }
  return { host, executions };
}

test.each([undefined, "north"])(
  "a task goes to the host that can read its record, and uses no attempt (tenant: %s)",
  async (tenant) => {
    const mesh = await meshes.join();
    const { host, executions } = releases();
    await host("fit", z.number());
    await host("unfit", z.string());
    const submit = () => mesh.submit(Shop, "order", undefined, { ...(tenant && { tenant }) });
    for (let held = 1; !executions.includes("unfit"); held++)
      expect(await (await submit()).result()).toEqual({ held, name: "fit", attempt: 1 });
  },
);

test("a record that fits no host makes a dead letter, which fitting code or a rerun continues", async () => {
  const mesh = await meshes.join();
  const { host, executions } = releases();
  const unfit = await Promise.all(["a", "b", "c"].map((name) => host(name, z.string())));
  const fail = async () => {
    const task = await mesh.submit(Shop, "order", undefined);
    await expect(task.result()).rejects.toThrow('The effect "reserve" has run');
    return task.id;
  };
  const first = await fail();
  expect(executions.toSorted()).toEqual(["a", "b", "c"]);
  const second = await fail();
  await expect(mesh.get(Shop).quote()).rejects.toMatchObject({ code: "INVALID_OUTPUT" });
  await Promise.all(unfit.map((one) => one.drain()));
  await host("fit", z.number());
  const { deadLetters } = mesh.tasks;
  expect(await (await deadLetters.retry(first)).result()).toMatchObject({ held: 1 });
  await mesh.tasks.retry(second, { run: ["reserve"] });
  expect(await mesh.tasks.get(second).result()).toMatchObject({ held: 3 });
});

test("a handler that has made an unsafe call outside an effect does not visit other hosts", async () => {
  const Bank = agent("bank", { capabilities: { debit: { input: z.void(), output: z.number() } } });
  const mesh = await meshes.join();
  let debits = 0;
  await mesh.host(Bank, { debit: () => ++debits });
  for (const host of [mesh, await meshes.join()])
    await host.host(Shop, {
      async order(_, context) {
        await host.get(Bank).debit();
        return context.effect(["receipt"], () => 1, { schema: z.string() });
      },
      quote: () => 0,
    });
  const task = await mesh.submit(Shop, "order", undefined);
  await expect(task.result()).rejects.toMatchObject({ code: "INVALID_OUTPUT" });
  expect(debits).toBe(1);
});
