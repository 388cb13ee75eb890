import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { spawnNode, startBroker } from "@plexus/testing";
import { expect, onTestFinished, test } from "vitest";
import { startProcess } from "../../support/processes.ts";

const root = join(import.meta.dirname, "..", "..", "..");
const page = readFileSync(join(root, "docs", "guides", "outside-events.md"), "utf8");
const cached = join(root, ".cache", "python", "bin", "python");
const python = process.env["PLEXUS_PYTHON"] || (existsSync(cached) ? cached : undefined);

// Also skipped in CI, because nats-py comes from PyPI, which a pipeline may not reach.
test.skipIf(python === undefined)(
  "the manual's Python program publishes a ticket, and receives what the agent makes of it",
  async () => {
    const [, agent] = /```ts\n(\/\/ sorter\.ts\n.*?)```/s.exec(page)!;
    const [, program, stdout] =
      /```python\n(import asyncio, json, os, uuid\n.*?)```\n\n```text\n(.*?)```/s.exec(page)!;
    const folder = mkdtempSync(join(root, "test", ".page-"));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    writeFileSync(join(folder, "sorter.ts"), agent!);
    await using broker = await startBroker();
    await using host = spawnNode(join(folder, "sorter.ts"), {
      env: { PLEXUS_SERVERS: broker.url },
    });
    await host.waitForLine(/^ready$/, 60_000);

    const env = { ...process.env, NATS_URL: broker.url };
    await using client = startProcess([python!, "-c", program!], { env });

    expect(await client.result).toEqual({ code: 0, stdout, stderr: "" });
    expect(host.stderr()).toBe("");
  },
);
