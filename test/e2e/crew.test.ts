import { execFileSync } from "node:child_process";
import { expect, test } from "vitest";
import { backlog } from "../../packages/examples/refactor-crew/src/plan/plan.ts";
import { plexus } from "../support/cli.ts";
import { crew } from "../support/crew.ts";
import { sized } from "../support/size.ts";

// Which agents clash in a run of processes is a matter of chance. Each kind of clash, and the loss of
// an edit in a plain folder, is brought about in packages/examples/refactor-crew/src/agents/worker.test.ts.

function git(folder: string, ...args: string[]): string[] {
  const out = execFileSync("git", args, { cwd: folder, encoding: "utf8" });
  return out.split("\n").filter((line) => line !== "");
}

function runTests(folder: string): string {
  const { NODE_TEST_CONTEXT: _, NODE_OPTIONS: __, ...env } = process.env;
  const args = ["--test", "--test-isolation=none", "--test-reporter=tap", "test/*.test.ts"];
  return execFileSync(process.execPath, args, {
    cwd: folder,
    encoding: "utf8",
    env,
  });
}

test("five agents, each in its role, refactor one workspace, and some are killed, and the broker: no edit is lost, the project's tests pass", async () => {
  // The agents think for half of these seconds, and the broker is killed after half of them.
  const [seconds, jobs] = sized([4, 7], [8, 1_000]);
  const { code, stderr, result, out, actions } = await crew([
    "--seconds",
    String(seconds),
    "--jobs",
    String(jobs),
    "--seed",
    "1",
    "--chaos",
    "--secure",
  ]);
  const failure = code === 0 ? "" : `${JSON.stringify(result)}\n${stderr}`;
  expect(failure).toBe("");
  expect(result).toMatchObject({ kept: true, lostEdits: 0, lost: [], missing: [] });
  expect(result).toMatchObject({ protection: "signed", audit: { intact: true, refused: [] } });
  expect(result.tests.failed).toBe(0);
  const settled = actions.flatMap((one) =>
    one.kind === "landed" || one.kind === "dropped" ? [one.job] : [],
  );
  const planned = backlog({ agents: 5, seed: 1, jobs }).map(({ id }) => id);
  expect(settled).toEqual(expect.arrayContaining(planned));
  expect(result.edits).toBeGreaterThan(0);
  expect(result.kills!.agents).toBeGreaterThan(0);
  expect(result.kills!.broker).toBe(1);
  expect(runTests(out)).toContain(`# pass ${result.tests.passed}\n# fail 0`);

  const history = git(out, "log", "--reverse", "--format=%an");
  expect(history).toHaveLength(result.commits);
  expect(git(out, "status", "--short")).toEqual([]);
  const agents = ["founder", "generator-1", "generator-2", "integrator", "reviewer", "tester"];
  expect(agents).toEqual(expect.arrayContaining([...new Set(history)]));

  const clashes = actions.filter((one) => one.kind === "clashed");
  for (const { path, base, theirs } of clashes.flatMap(({ files }) => files)) {
    expect(path).toMatch(/^(src|test)\//);
    for (const { version, by, title } of theirs) {
      expect(version).toBeGreaterThan(base);
      expect(history[version - 1]).toBe(by);
      expect(title).not.toBe("");
    }
  }
}, 240_000);

test("the same agents work in a plain folder too, and what they have overwritten and lost there is counted", async () => {
  const args = ["--seconds", "1", "--seed", "1", "--jobs", sized("2", "20"), "--uncoordinated"];
  const { code, stderr, result, out, actions } = await crew(args);
  expect({ code, stderr: code === 0 ? "" : stderr }).toEqual({ code: 0, stderr: "" });
  const landed = actions.filter((one) => one.kind === "landed");
  expect(result).toMatchObject({
    commits: 0,
    edits: landed.flatMap(({ spots }) => spots).length,
    overwritten: landed.flatMap(({ unseen }) => unseen).length,
    lostEdits: result.lost.flatMap(({ spots }) => spots).length,
  });
  expect(git(out, "status", "--short").length).toBeGreaterThan(0);
});

test("options that make no sense are refused before anything starts", async () => {
  const bad = [
    ["--agents", "4"],
    ["--seconds", "0"],
    ["--seed", "x"],
    ["--secure", "--uncoordinated"],
    ["--out", import.meta.dirname],
  ];
  for (const args of bad) {
    const { code, stderr } = await plexus(["demo", "crew", ...args], { alone: false });
    expect({ code, stderr }).toEqual({ code: 2, stderr: expect.stringContaining("USAGE") });
  }
});
