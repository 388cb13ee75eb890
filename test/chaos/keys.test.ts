import { describe, expect, test } from "vitest";
import { useMeshes } from "../support/mesh.ts";
import { sized } from "../support/size.ts";
import { openGenerators, type Outcomes } from "./replay/rewritten.ts";
import type { Form } from "./replay/rewriting.ts";

const meshes = useMeshes();
const SLOW = { timeout: 900_000 };
const IN_MEMORY = ["nodes", "shapes", "deploys", "pools"];
const FLAWLESS = { wrong: [], stopped: [], held: [] };

async function run(name: string, form: Form, count: number, seed = 1): Promise<Outcomes> {
  const mesh = IN_MEMORY.includes(name) ? undefined : await meshes.join();
  await using generators = await openGenerators(mesh);
  return await generators.run(name, form, seed, count);
}

describe.for([
  ...IN_MEMORY.map((name) => ({ name, count: sized(100, 1_000) })),
  { name: "tasks", count: sized(20, 200) },
  { name: "pools in tasks", count: sized(32, 200) },
])("generated $name", ({ name, count }) => {
  test("with keys have no wrong result, no stop and no hold", SLOW, async () => {
    const outcomes = await run(name, "keys", count);
    expect(outcomes).toMatchObject(FLAWLESS);
    expect(outcomes.executions).toBeGreaterThan(2 * count);
  });

  test("with an id left out fail in their first run", SLOW, async () => {
    const { completed, stopped } = await run(name, "forgetful", count);
    expect(completed).toBe(0);
    expect(stopped).not.toEqual([]);
    expect(stopped.filter((error) => !error.includes("called twice with the same key"))).toEqual(
      [],
    );
  });

  test("whose keys are strings in every second execution have no flaw", SLOW, async () => {
    expect(await run(name, "mixed", Math.ceil(count / 4))).toMatchObject(FLAWLESS);
  });
});
