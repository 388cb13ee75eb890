import { MeshError, agent, isMeshError } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import type { Mesh } from "../../mesh.ts";

const Clerk = agent("clerk", {
  capabilities: { add: { input: z.number(), output: z.number(), durable: true } },
});

type Add = (input: number) => unknown;

const meshes = useMeshes();
const adds: Add = (input) => input + 1;
const picky: Add = (input) => {
  if (input < 0) throw new Error("negative");
  return input + 1;
};
const refuses: Add = () => {
  throw new MeshError("CONFLICT", "It is added already.", { retryable: false });
};

/** Hosts an instance for each way of adding, and returns how often each was asked, and a mesh to submit from. */
async function clerks(...ways: Add[]): Promise<{ asked: number[]; mesh: Mesh }> {
  const asked = ways.map(() => 0);
  await Promise.all(
    ways.map(async (way, i) => {
      const host = await meshes.join();
      const add = async (input: number): Promise<number> => {
        asked[i]!++;
        return (await way(input)) as number;
      };
      await host.host(Clerk, { add }, { taskConcurrency: 4 });
    }),
  );
  const mesh = await meshes.join();
  await mesh.agents.waitFor(Clerk, { instances: ways.length });
  return { asked, mesh };
}

async function submit(mesh: Mesh, input: number): Promise<number | string> {
  const task = await mesh.submit(Clerk, "add", input);
  return task.result().catch((error: unknown) => (isMeshError(error) ? error.code : "?"));
}

test.each<[string, Add]>([
  [
    "throws",
    () => {
      throw new Error("broken");
    },
  ],
  ["answers outside the contract", () => "nonsense"],
])("no task fails because an instance %s, and that draws few", async (_, bad) => {
  const { asked, mesh } = await clerks(adds, bad, adds);
  const results = await Promise.all(upTo(300).map((n) => submit(mesh, n)));
  expect(results).toStrictEqual(upTo(300).map((n) => n + 1));
  expect(asked[1]).toBeLessThan(60);
});

test("what fails everywhere is tried again, and the agent goes on", async () => {
  const { asked, mesh } = await clerks(picky, picky);
  expect(await Promise.all(upTo(10).map((n) => submit(mesh, -n - 1)))).toStrictEqual(
    upTo(10).map(() => "AGENT_FAILED"),
  );
  expect(asked[0]! + asked[1]!).toBeGreaterThanOrEqual(20);
  expect(await submit(mesh, 1)).toBe(2);
});

test("an only instance has all attempts", async () => {
  const { asked, mesh } = await clerks(() => {
    throw new Error("broken");
  });
  expect(await submit(mesh, 1)).toBe("AGENT_FAILED");
  expect(asked).toStrictEqual([5]);
});

test("a handler that chooses its error has the last word", async () => {
  const { asked, mesh } = await clerks(refuses, refuses);
  expect(await submit(mesh, 1)).toBe("CONFLICT");
  expect(asked[0]! + asked[1]!).toBe(1);
});
