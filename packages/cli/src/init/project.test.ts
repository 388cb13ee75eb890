import { mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { writeProject } from "./project.ts";

test("only its owner can read the .env of a new project", () => {
  const folder = mkdtempSync(join(tmpdir(), "plexus-init-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  writeProject(folder, new Map([[".env", "PLEXUS_LLM_API_KEY=\n"]]));
  expect(statSync(join(folder, ".env")).mode & 0o777).toBe(0o600);
});
