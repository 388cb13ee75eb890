import { appendFileSync } from "node:fs";
import { join } from "node:path";
import { pickPort, spawnNode } from "@plexus/testing";
import { Project, root } from "../distribution/install/project.ts";
import { sleep } from "./clock.ts";
import type { Bench, Measurement } from "./rounds.ts";

const BARS = {
  "init to first answer": 60_000,
  "plexus call": 350,
  "restart of an agent": 1_000,
  "restart of a graph's host": 1_000,
};

/** What a new user waits for, in a project of `plexus init`. */
export const start: Bench<"plexus"> = {
  contenders: ["plexus"],
  legend: { plexus: "the installed package; whole processes, with a warm cache of npm" },
  rounds: { full: 5, quick: 1 },
  bars: Object.entries(BARS).map(([name, bar]) => ({
    name,
    is: "at most",
    bar,
    of: (value) => value("plexus", name),
  })),
  sample,
};

async function sample(): Promise<Measurement[]> {
  await using stack = new AsyncDisposableStack();
  const project = stack.use(new Project());
  const bin = project.path("node_modules/plexus/dist/lib/plexus.js");
  const call = [bin, "call", "triage", "assess", '{"text":"hello"}'];
  const found: Measurement[] = [];
  const time = async <T>(name: string, work: () => Promise<T>): Promise<T> => {
    const began = performance.now();
    const result = await work();
    found.push({ name, unit: "ms", value: performance.now() - began });
    await sleep(2_000); // until all is quiet again
    return result;
  };
  const dev = await time("init to first answer", async () => {
    await project.init();
    const running = stack.use(
      spawnNode(bin, { cwd: project.folder, args: ["dev", "--port", String(pickPort())] }),
    );
    await running.waitForLine("npx plexus");
    await project.run("node", ...call);
    return running;
  });
  const commands = {
    "bare Node.js": ["--eval", ""],
    "plexus --help": [bin, "--help"],
    "--help by the script of npm run plexus": [
      join(root, "scripts", "run.mjs"),
      "plexus",
      "--help",
    ],
    "plexus call": call,
  };
  for (const [name, args] of Object.entries(commands))
    await time(name, () => project.run("node", ...args));
  const restart = async (agent: string): Promise<void> => {
    appendFileSync(project.path("agents", `${agent}.ts`), "\n");
    let changed = false;
    for await (const line of dev.lines()) {
      changed ||= line.includes(`${agent}.ts changed`);
      if (changed && line.includes(`ready as ${agent}`)) return;
    }
    throw new Error(`dev has ended: ${dev.stderr()}`);
  };
  await time("restart of an agent", () => restart("triage"));
  await time("restart of a graph's host", () => restart("desk"));
  return found;
}
