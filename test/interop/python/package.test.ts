import { execFile } from "node:child_process";
import { globSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { describe, expect, onTestFinished, test } from "vitest";
import { PYTHON, PYTHON_ENV, noPython } from "../../support/python.ts";

const root = join(import.meta.dirname, "..", "..", "..");
const source = join(root, "packages", "python");

async function python(args: string[], cwd = source): Promise<string> {
  const options = { cwd, env: { ...process.env, ...PYTHON_ENV } };
  const ended = await promisify(execFile)(PYTHON, args, options).catch(
    (error: Error & { stdout: string }) => Promise.reject(new Error(error.message + error.stdout)),
  );
  return ended.stdout;
}

/** Installs with pip into a new folder, and returns its files and what Python reads of them. */
async function installed(what: string) {
  const folder = mkdtempSync(join(tmpdir(), "plexus-pip-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const offline = ["--no-index", "--no-deps", "--no-build-isolation", "--no-compile"];
  await python(["-m", "pip", "install", ...offline, "--target", folder, what]);
  const read = `import importlib.metadata as m, plexus
print(plexus.testing.run.__name__, m.version("plexus-mesh"), len(m.requires("plexus-mesh")))`;
  const files = globSync("plexus/**", { cwd: folder }).toSorted();
  return { files, read: await python(["-c", read], folder) };
}

describe.skipIf(noPython)("the Python package", { timeout: 240_000 }, () => {
  test("passes ruff", async () => {
    expect(await python(["-m", "ruff", "check", "--no-cache"])).toContain("passed");
    await python(["-m", "ruff", "format", "--check", "--no-cache"]);
  });

  test("passes mypy --strict, which infers the types that a user expects", async () => {
    const cache = ["--cache-dir", join(root, ".cache", "mypy")];
    const said = await python(["-m", "mypy", "--strict", ...cache, "plexus", "tests/inferred.py"]);
    expect(said).toContain("Success");
  });

  test("passes its own tests", async () => {
    expect(await python(["-m", "pytest", "-q", "-p", "no:cacheprovider"])).toContain("passed");
  });

  test("installs the same from the built wheel as from its folder", async () => {
    const [wheel] = globSync(join(root, "dist", "python", "*.whl"));
    const fromWheel = await installed(wheel!);
    expect(fromWheel.files).toContain(join("plexus", "py.typed"));
    expect(fromWheel).toEqual(await installed(source));
  });
});
