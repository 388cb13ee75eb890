import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { adaptToManager, managerFor } from "./manager.ts";

const templates = join(import.meta.dirname, "..", "..", "..", "bundle", "templates");
const read = (path: string) => readFileSync(join(templates, path), "utf8");
let folder: string;

beforeEach(() => void (folder = mkdtempSync(join(tmpdir(), "plexus-test-"))));
afterEach(() => {
  vi.unstubAllEnvs();
  rmSync(folder, { recursive: true });
});

function calledBy(agent: string | undefined) {
  vi.stubEnv("npm_config_user_agent", agent);
  return managerFor(folder);
}

test.each([
  ["pnpm/10.30.0 npm/? node/v24.1.0 linux x64", "pnpm", "pnpm@10.30.0"],
  ["yarn/1.22.22 npm/? node/v24.1.0 linux x64", "yarn", "yarn@1.22.22"],
  ["yarn/4.19.0 npm/? node/v24.1.0 linux x64", "yarn", "@yarnpkg/cli-dist@4.19.0"],
  ["bun/1.5.0 npm/? node/v24.3.0 linux x64", "bun", "bun@1.5.0"],
])("called by %s, no README or Dockerfile has a command of npm's left", (agent, name, pinned) => {
  const manager = calledBy(agent);
  expect(manager.name).toBe(name);
  for (const template of ["desk", "minimal", "pipeline", "python", "research", "tickets"]) {
    const readme = adaptToManager(manager, read(`${template}/README.md`));
    expect(readme).not.toMatch(/\bnp[mx]\b| -- /);
    expect(readme).toContain(`\n${name} run test `);
  }
  expect(adaptToManager(manager, read("common/AGENTS.md"))).not.toMatch(/\bnp[mx]\b/);
  const steps = adaptToManager(manager, read("common/Dockerfile")).match(/^RUN .*/gm);
  expect(steps).toEqual([expect.stringContaining(pinned)]);
});

test.each([undefined, "npm/11.19.1 node/v24.1.0", "deno/2.5.0 npm/?", 'pnpm/"; rm'])(
  "called by %s, the project uses npm",
  (agent) => expect(calledBy(agent).name).toBe("npm"),
);

test("npx in a folder with another manager's lock file takes that manager, if it runs", () => {
  writeFileSync(join(folder, "pnpm-lock.yaml"), "");
  vi.stubEnv("PATH", folder);
  expect(() => calledBy("npm/11.19.1")).toThrow("has pnpm-lock.yaml, and pnpm does not run");
  writeFileSync(join(folder, "pnpm"), "#!/bin/sh\necho 11.2.0\n", { mode: 0o755 });
  expect(calledBy("npm/11.19.1").installInImage).toContain("pnpm@11.2.0");
});
