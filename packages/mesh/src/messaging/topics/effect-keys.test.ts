import { topic } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../../../../test/support/mesh.ts";
import type { TaskContext } from "../../runtime/handler-context.ts";

const meshes = useMeshes();

test("a subscriber without a name that reads an event again keeps the key of each input", async () => {
  const Orders = topic("orders", { schema: z.null(), durable: true });
  const mesh = await meshes.join();
  await mesh.publish(Orders, null);

  async function keysOf(items: string[]) {
    const keys: Record<string, string> = {};
    const bill = async (context: TaskContext) => {
      for (const input of items) {
        const charge = async (key: string) => {
          keys[`charge ${input}`] = await Promise.resolve(key);
          keys[`mail ${input}`] = await context.effect("mail", String);
        };
        await context.effect("charge", charge, { input });
      }
      keys["report"] = (await context.effect("mail", String)).slice(context.id.length);
    };
    // Only a program without type checks reaches `effect` here.
    await mesh.subscribe(Orders, (_, context: unknown) => bill(context as TaskContext), {
      from: "all",
    });
    await expect.poll(() => keys["report"]).toBeDefined();
    return keys;
  }

  const first = await keysOf(["a", "b"]);
  expect(await keysOf(["b", "a"])).toEqual(first);
  expect(new Set(Object.values(first)).size).toBe(5);
  expect(first["report"]).toBe(":mail");
});
