import { join } from "node:path";
import { spawnNode } from "@plexus/testing";
import { build } from "rolldown";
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

  // The string form pauses for seconds, so these are fewer.
  test.for(sized<Form[]>(["mixed"], ["mixed", "inputs"]))(
    "in the form %s have no wrong result and no stop",
    SLOW,
    async (form) => {
      expect(await run(name, form, Math.ceil(count / sized(10, 4)))).toMatchObject(FLAWLESS);
    },
  );
});

test("generated programs have no flaw in a minified bundle with Plexus", SLOW, async () => {
  const file = join(import.meta.dirname, "../../.cache/bundled-keys/programs.mjs");
  await build({
    input: join(import.meta.dirname, "agents/keyed-programs.ts"),
    platform: "node",
    resolve: { conditionNames: ["plexus-source", "node", "import"] },
    // The model servers are no part of a program, and the last file bundles its pools itself.
    external: [
      /^@plexus\/(testing|mesh)$/,
      /^@(ai-sdk|aws-sdk)\//,
      /^google-auth/,
      join(import.meta.dirname, "replay/bundled-pools.ts"),
    ],
    makeAbsoluteExternalsRelative: false,
    output: { file, minify: true, codeSplitting: false },
    logLevel: "silent",
  });
  const count = sized(50, 1_000);
  await using bundle = spawnNode(file, {
    args: [String(count), ...IN_MEMORY],
    execArgv: ["--conditions=plexus-source"],
  });
  for (const name of IN_MEMORY) {
    const line = await bundle.waitForLine(new RegExp(`^${name} `), SLOW.timeout);
    const outcomes = JSON.parse(line.slice(name.length)) as Outcomes;
    expect(outcomes).toMatchObject(FLAWLESS);
    expect(outcomes.completed + outcomes.refused).toBe(count);
  }
});
