import { execFile } from "node:child_process";
import { globSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { agent } from "@plexus/core";
import { expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { useGateways } from "../../support/gateway.ts";
import { extend } from "./additions.ts";
import { hostFixtures, tools } from "./agents.ts";
import { balance } from "./clients.ts";

const t = useGateways();

/** Runs a program of node_modules in a folder of its own. */
async function run(program: string, ...words: string[]) {
  const cwd = mkdtempSync(join(tmpdir(), "plexus-mcp-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const path = join(import.meta.dirname, "../../../node_modules/.bin", program);
  return new Promise<{ cwd: string; failed: boolean; stdout: string; stderr: string }>(
    (resolve) => {
      const child = execFile(
        process.execPath,
        [path, ...words],
        { cwd, env: { HOME: cwd, NODE_COMPILE_CACHE: process.env["NODE_COMPILE_CACHE"] } },
        (error, stdout, stderr) => resolve({ cwd, failed: error !== null, stdout, stderr }),
      );
      onTestFinished(() => void child.kill());
    },
  );
}

test.for([
  // Its 40 scenarios, and the 10 of tasks.
  { version: "2026-07-28", flags: ["--requirements"], scenarios: 50 },
  { version: "2025-11-25", flags: ["--suite", "all", "--spec-version"], scenarios: 33 },
])(
  "two gateways that take turns pass all server scenarios of $version",
  async ({ version, flags, scenarios }) => {
    await hostFixtures(await t.join());
    const options = { mcp: { tools, extend } };
    const url = await balance([await t.gateway(options), await t.gateway(options)]);
    const { cwd, failed } = await run(
      "conformance",
      "server",
      "--url",
      `${url}/mcp`,
      "-o",
      ".",
      ...flags,
      version,
    );
    // The exit code leaves out warnings, and the failures of extensions.
    const files = globSync("**/checks.json", { cwd });
    const problems = files.flatMap((file) =>
      (JSON.parse(readFileSync(join(cwd, file), "utf8")) as Record<string, string>[])
        .filter(({ status }) => status === "FAILURE" || status === "WARNING")
        .map(({ id, errorMessage }) => `${file} ${id}: ${errorMessage}`),
    );
    expect({ problems, failed, scenarios: files.length }).toEqual({
      problems: [],
      failed: false,
      scenarios,
    });
  },
);

test("the inspector's strict check accepts the tools of awkward contracts", async () => {
  const tree: z.ZodType = z.lazy(() => z.array(tree));
  const schemas = [
    z.string().nullable(),
    z.tuple([z.date(), z.bigint()]),
    z.map(z.int(), z.set(z.string())),
    z.looseObject({ a: z.union([z.string(), z.number()]) }),
    z.instanceof(Uint8Array),
    tree,
    z.void(),
  ];
  const capabilities = Object.fromEntries(
    schemas.map((one, at) => [`c${at}`, { input: one, output: one }]),
  );
  const handlers = Object.fromEntries(
    schemas.map((_, at) => [`c${at}`, (value: unknown) => value]),
  );
  await (await t.join()).host(agent("odd", { capabilities }), handlers);
  const { url } = await t.gateway();
  const { failed, stdout, stderr } = await run(
    "mcp-inspector",
    "--cli",
    `${url}/mcp`,
    "--transport",
    "http",
    "--method",
    "tools/list",
    "--strict",
  );
  expect(stderr).toContain("0 errors, 1 warning across 1 tool"); // z.void() has no type
  expect(failed).toBe(false);
  expect(JSON.parse(stdout).tools).toHaveLength(schemas.length);
});
