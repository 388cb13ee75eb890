import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect } from "@plexus/mesh";
import { afterAll, expect, test } from "vitest";
import { recordedLoad, syntheticLoad } from "../../../packages/cli/src/autoscale/scenario.ts";
import { readMeshFile } from "../../../packages/cli/src/dev/mesh-file.ts";
import { planOf, policySchema } from "../../../packages/ops/src/scaling/policy.ts";
import { simulate } from "../../../packages/ops/src/scaling/simulation.ts";
import { Clerk } from "../../distribution/containers/agents/contract.ts";
import { plexus, startPlexus, startShared } from "../../support/cli.ts";

const PATIENTLY = { timeout: 60_000 };
const folder = mkdtempSync(join(tmpdir(), "plexus-autoscale-"));
afterAll(() => rmSync(folder, { recursive: true }));

function write(name: string, text: string): string {
  writeFileSync(join(folder, name), text);
  return join(folder, name);
}

test("plexus dev scales to zero and from it, obeys a pin and replaces a drained replica; a dry run records load for a simulation", async () => {
  const scale = { min: 0, max: 1, stabilize: { down: 0 } };
  const clerk = {
    module: join(import.meta.dirname, "../../distribution/containers/agents/clerk.ts"),
    scale,
  };
  const file = write(
    "mesh.mjs",
    `export default ${JSON.stringify({ agents: { clerk }, gateway: false })}`,
  );
  await using dev = startPlexus(
    ["dev", file, "--port", "0", "--json", "--no-watch", "--fresh"],
    {},
    folder,
  );
  const { url } = JSON.parse(await dev.waitForLine('"broker"')) as { url: string };
  await using dry = startShared(["autoscale", file, "--server", url, "--dry-run", "--json"]);
  const autoscale = (...args: string[]) =>
    plexus(["autoscale", ...args, "--server", url], { alone: false });
  await using mesh = await connect({ servers: url, http: false });
  await Promise.all([dev.waitForLine('"stopped"'), dry.waitForLine('"backlog":0')]);

  await mesh.queues.pause("clerk"); // so that the task is there whenever the dry run looks
  const task = await mesh.submit(Clerk, "file", { a: 1, b: 2, ms: 100 });
  const seen = await dry.waitForLine('"backlog":1');
  await dry.kill("SIGINT");
  await mesh.queues.resume("clerk");
  await dev.waitForLine('"from":0,"to":1');
  expect(await task.result()).toMatchObject({ sum: 3 });
  await expect.poll(() => mesh.agents.list("clerk"), PATIENTLY).toEqual([]);
  expect(await autoscale("pin", "clerk", "2")).toMatchObject({ code: 0 });
  await mesh.agents.waitFor(Clerk, { instances: 2, ...PATIENTLY });

  const drained = mesh.agents.list("clerk")[0]!.instance;
  await mesh.agents.drain(drained);
  await dev.waitForLine('"ended"');
  await expect
    .poll(() => mesh.agents.list("clerk").filter(({ instance }) => instance !== drained), PATIENTLY)
    .toHaveLength(2);
  const refused = [
    await autoscale("release", "clrek"),
    await autoscale("pin", "clerk", "1", "--for", "0s"),
  ];
  expect(refused.map(({ stderr }) => stderr)).toEqual([
    expect.stringContaining("Did you mean clerk?"),
    expect.stringContaining("--for must be more than 0"),
  ]);

  const { arrivals } = await recordedLoad(write("load.jsonl", `${seen}\n{"cut`), "clerk");
  const scenario = { arrivals, taskMs: 10, slots: 1, startMs: 0, beginMs: 0 };
  expect(simulate("clerk", policySchema.parse(scale), scenario).changes).toMatchObject([{ to: 1 }]);
  await dev.kill("SIGTERM");
});

test("the page's mesh file is valid, but not with a budget below its minimum", async () => {
  const page = readFileSync(
    join(import.meta.dirname, "../../../docs/operating/autoscaling.md"),
    "utf8",
  );
  const text = `export default ${/defineMesh(\([^`]*\));/.exec(page)![1]}`;
  const { agents } = await readMeshFile(write("page.mjs", text), new Map());
  expect(agents["clerk"]!.scale).toMatchObject({ target: { wait: 1_000 } });
  const dear = write("dear.mjs", text.replace("min: 0", "min: 3, cost: 7"));
  await expect(readMeshFile(dear, new Map())).rejects.toThrow("autoscale.budget: must cover");
  const never = write("never.mjs", text.replace("min: 0", "min: 0, cost: 21"));
  await expect(readMeshFile(never, new Map())).rejects.toThrow("one replica of clerk");
});

test("an entry of graphs goes by the load of the graph of its name", () => {
  const scale = policySchema.parse({ max: 2 });
  const { policies } = planOf({ agents: { report: { graphs: true, scale }, clerk: { scale } } });
  expect([...policies.values()].map(({ agents }) => agents)).toEqual([
    ["workflow-report"],
    ["clerk"],
  ]);
});

test("synthetic load is written as steps", () => {
  expect(syntheticLoad("0.5:2s, 8:1s").arrivals).toEqual([0.5, 0.5, 8]);
  expect(() => syntheticLoad("8")).toThrow("such as");
  expect(() => syntheticLoad("8:900d")).toThrow("two days");
});
