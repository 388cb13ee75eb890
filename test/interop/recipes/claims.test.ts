import { expect, test } from "vitest";
import { FILES, writeProgram } from "../../chaos/claims/program.ts";
import { runClaims } from "../../chaos/claims/run.ts";
import { compile } from "../../support/page.ts";
import { skipsPostgres } from "../../support/postgres.ts";
import { NODE_ON_SOURCES, startProcess } from "../../support/processes.ts";

test('the files of "Agents that work on one case" compile', async () => {
  expect([...FILES.keys()]).toEqual(["claims.ts", "main.ts", "claims.test.ts"]);
  expect(await compile(FILES)).toBe("");
});

test("the guide's test passes without a broker and a database", async () => {
  using program = writeProgram();
  const command = [...NODE_ON_SOURCES, "--test-reporter=tap", "claims.test.ts"];
  await using run = startProcess(command, { cwd: program.folder });
  expect(await run.result).toMatchObject({ code: 0, stdout: expect.stringContaining("# pass 1") });
});

test.skipIf(skipsPostgres)(
  "its program pays each claim once or withdraws it, and hears each punctual opinion",
  async () => {
    const report = await runClaims({ seed: 1, claims: 18, timeoutMs: 4_000, kills: 0 }, () => {});
    expect(report.broken).toEqual([]);
    expect(report.repeatedTransfers).toBeGreaterThan(0);
  },
  400_000,
);
