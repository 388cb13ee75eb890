import { execFile } from "node:child_process";
import { cp, mkdir, mkdtemp, rm, symlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, test } from "vitest";

/** The command line's own sources with everything that they depend on, and no example application. */
async function withoutExamples(folder: string): Promise<string> {
  const root = join(import.meta.dirname, "..", "..");
  const cli = join(folder, "packages", "cli");
  const modules = join(folder, "node_modules", "@plexus");
  await mkdir(modules, { recursive: true });
  for (const name of ["package.json", "src"]) {
    await cp(join(root, "packages", "cli", name), join(cli, name), { recursive: true });
  }
  for (const name of ["core", "llm", "local", "mesh", "ops", "testing", "workflow"]) {
    await symlink(join(root, "packages", name), join(modules, name));
  }
  for (const name of ["commander", "zod"]) {
    await symlink(join(root, "node_modules", name), join(folder, "node_modules", name));
  }
  return join(cli, "src", "main.ts");
}

test("without the example applications, only the demos are missing, and say so", async () => {
  const folder = await mkdtemp(join(tmpdir(), "plexus-alone-"));
  try {
    const main = await withoutExamples(folder);
    const run = promisify(execFile);
    const alone = (...args: string[]): Promise<{ stdout: string; stderr: string }> =>
      run(process.execPath, ["--conditions=plexus-source", main, ...args]);
    await expect(alone("demo", "--rate", "100")).rejects.toMatchObject({
      code: 3,
      stdout: "",
      stderr: expect.stringMatching(/^plexus demo: NOT_INSTALLED: .*package @plexus\/trading,/),
    });
    await expect(alone("demo", "crew", "--json")).rejects.toMatchObject({
      code: 3,
      stdout: expect.stringMatching(/"code":"NOT_INSTALLED","message":".*@plexus\/refactor-crew,/),
    });
    expect((await alone("--help")).stdout).toContain("demo");
  } finally {
    await rm(folder, { recursive: true });
  }
});
