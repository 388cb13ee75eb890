import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { Project, root } from "../distribution/install/project.ts";

/** Runs four files in three workers, of which one always runs. Returns "(" for each start of a file, and ")" for each end. */
async function run(idleProcessors: number, body: string): Promise<string> {
  using project = new Project();
  project.write(
    "vitest.config.mjs",
    `import { admittingPool } from ${JSON.stringify(join(import.meta.dirname, "admission.ts"))};
     const pool = admittingPool(1, () => ${idleProcessors} * performance.now());
     export default { test: { pool, maxWorkers: 3, isolate: false, globals: true, testTimeout: 60_000 } };`,
  );
  for (const name of ["a", "b", "c", "d"])
    project.write(
      `${name}.test.mjs`,
      `import { appendFileSync, readFileSync } from "node:fs";
       test("runs", async () => {
         appendFileSync("marks", "(");
         appendFileSync("workers", process.pid + " ");
         ${body}
         appendFileSync("marks", ")");
       });`,
    );
  const vitest = join(root, "node_modules/vitest/vitest.mjs");
  await project.run("node", vitest, "run", "--configLoader=native");
  const workers = readFileSync(project.path("workers"), "utf8").trim().split(" ");
  expect(new Set(workers).size).toBe(3);
  return readFileSync(project.path("marks"), "utf8");
}

test("on busy processors, a further file begins only when one has ended", async () => {
  expect(await run(0.2, "await new Promise((end) => setTimeout(end, 1_500));")).toBe("()()()()");
});

test("on idle processors, every worker gets a file", async () => {
  const untilAll = `await vi.waitUntil(() => readFileSync("marks").length >= 3, 50_000);`;
  expect(await run(1, untilAll)).toMatch(/^\({3}\)/);
});
