import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { loadEnvFile } from "./env-file.ts";

let top: string;
beforeEach(() => void (top = mkdtempSync(join(tmpdir(), "plexus-test-"))));
afterEach(() => rmSync(top, { recursive: true }));

/** The environment of a command that starts in `folder`, among these files. */
function loaded(files: Record<string, string>, folder: string, env: NodeJS.ProcessEnv = {}) {
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(top, path)), { recursive: true });
    writeFileSync(join(top, path), text);
  }
  expect(loadEnvFile(join(top, folder), env)).toBeUndefined();
  const { PLEXUS_ENV_FILE: _, ...rest } = env;
  return rest;
}

test("the real environment wins, also with an empty value", () => {
  const text = '\uFEFFA=file\r\nexport B="two words" # why\r\nC=file\r\nD=file\r\n';
  expect(loaded({ ".env": text }, ".", { C: "real", D: "" })).toEqual({
    A: "file",
    B: "two words",
    C: "real",
    D: "",
  });
});

test("a folder of a project gets the project's file, and none from above it", () => {
  const files = {
    ".env": "A=outside",
    "shop/package.json": "{}",
    "shop/agents/a.ts": "",
    "loose/b": "",
  };
  expect(loaded(files, "shop/agents")).toEqual({});
  expect(loaded({}, "loose")).toEqual({});
  expect(loaded({ "shop/.env": "A=shop" }, "shop/agents")).toEqual({ A: "shop" });
});

test("a folder named .env is passed over", () => {
  expect(loaded({ ".env/pyvenv.cfg": "" }, ".")).toEqual({});
});

test("PLEXUS_ENV_FILE names another file or none, and a missing one is an error", () => {
  const files = { ".env": "A=1", "staging.env": "B=2" };
  expect(loaded(files, ".", { PLEXUS_ENV_FILE: "" })).toEqual({});
  expect(loaded({}, ".", { PLEXUS_ENV_FILE: join(top, "staging.env") })).toEqual({ B: "2" });
  expect(() => loadEnvFile(top, { PLEXUS_ENV_FILE: join(top, "none") })).toThrow(
    /^PLEXUS_ENV_FILE: .*none cannot be read/,
  );
});

test("files that were saved with a byte order mark can be joined", () => {
  expect(loaded({ ".env": "\uFEFFA=Köln\r\n\uFEFFB=€\r\n" }, ".")).toEqual({ A: "Köln", B: "€" });
});

test.each([
  ["in Windows-1252", Buffer.from("SHOP=Müller\r\n", "latin1")],
  ["in UTF-16", Buffer.from("\uFEFFSHOP=a\r\n", "utf16le")],
  ["to which PowerShell has appended UTF-16", Buffer.from("CITY=b\nA\0=\0a\0")],
])("a file %s is refused with the cause", (_, bytes) => {
  writeFileSync(join(top, ".env"), bytes);
  expect(() => loadEnvFile(top, {})).toThrow(/\.env is not in UTF-8/);
});
