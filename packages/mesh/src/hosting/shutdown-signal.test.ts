import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { spawnNode } from "@plexus/testing";
import { expect, onTestFinished, test } from "vitest";

test("a Ctrl-C that is delivered twice lets the process drain, and another one ends it", async () => {
  const folder = mkdtempSync(join(tmpdir(), "plexus-signal-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const script = join(folder, "drains.mjs");
  writeFileSync(
    script,
    `import { shutdownSignal } from "${new URL("shutdown-signal.ts", import.meta.url).href}";
    setInterval(() => {}, 1_000);
    const signal = shutdownSignal();
    console.log("up");
    process.kill(process.pid, await signal);
    setTimeout(() => console.log("still draining"), 700);`,
  );
  await using child = spawnNode(script);
  await child.waitForLine("up");
  process.kill(child.pid, "SIGINT");
  await child.waitForLine("still draining");
  expect(await child.kill("SIGINT")).toEqual({ code: null, signal: "SIGINT" });
});
