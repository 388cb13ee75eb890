import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { MeshError, agent } from "@plexus/core";
import { forward } from "@plexus/gateway";
import type { Mesh } from "@plexus/mesh";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { z } from "zod";
import { freePort } from "../../support/free-port.ts";
import { useMeshes } from "../../support/mesh.ts";
import type { TestProcess } from "../../support/processes.ts";
import { noPython, startPython } from "../../support/python.ts";
import { fixture } from "../../upgrade/support/fixtures.ts";

/** The helper that `plexus init` of 0.9.0 has copied into each project. */
const COPIED = "10a5bf0f2b05:packages/bundle/templates/python/service/plexus.py";
const LIBRARIES = ["the package", "its copied helper"];

const Runner = agent("runner", {
  capabilities: { run: { input: z.string(), output: z.unknown(), durable: true } },
});
const Stock = agent("stock", { capabilities: { take: { input: z.int(), output: z.int() } } });

async function approve(mesh: Mesh): Promise<void> {
  const open = async () => (await mesh.questions.list({ state: "open" })).questions;
  await expect.poll(open, { timeout: 60_000 }).toHaveLength(1);
  await mesh.questions.answer((await open())[0]!.id, true);
}

describe.skipIf(noPython).each(LIBRARIES)("a service of 0.9.0 on %s", (library) => {
  const t = useMeshes();
  let service: TestProcess;
  let url: string;
  beforeAll(async () => {
    const port = await freePort();
    url = `http://127.0.0.1:${port}/`;
    const folder = mkdtempSync(join(tmpdir(), "plexus-helper-"));
    const env: Record<string, string> = { SERVICE_SECRET: "ours" };
    if (library === "its copied helper") {
      const helper = await fixture("0.9.0", "python-helper", async () =>
        execFileSync("git", ["show", COPIED], { cwd: import.meta.dirname, encoding: "utf8" }),
      );
      writeFileSync(join(folder, "plexus.py"), helper);
      env["PYTHONPATH"] = folder;
    }
    service = await startPython(join(import.meta.dirname, "helper.py"), port, env);
    rmSync(folder, { recursive: true });
  });
  afterAll(() => service?.kill());

  async function hosted(secret = "ours") {
    const mesh = await t.join();
    await mesh.host(Runner, { run: forward(url, { secret, calls: [Stock] }) });
    return mesh;
  }

  test("refuses a host with another secret", async () => {
    await expect((await hosted("theirs")).get(Runner).run("call")).rejects.toThrow(/401.*SECRET/);
  });

  test("cancels the handler with its task", async () => {
    const task = await (await hosted()).submit(Runner, "run", "hang");
    await service.waitForLine("hanging", 60_000);
    await task.cancel();
    expect(await service.waitForLine("canceled", 60_000)).toBe("canceled");
  });

  test("passes the error of a called agent on with its code", async () => {
    const mesh = await hosted();
    await mesh.host(Stock, {
      take: () => Promise.reject(new MeshError("INVALID_INPUT", "Too many.")),
    });
    const task = await mesh.submit(Runner, "run", "call");
    await expect(task.result()).rejects.toMatchObject({
      code: "INVALID_INPUT",
      message: "Too many.",
    });
  });

  test("keeps a call inside an effect apart from an equal one after a wait", async () => {
    const mesh = await hosted();
    let taken = 0;
    await mesh.host(Stock, { take: () => ++taken });
    const task = await mesh.submit(Runner, "run", "nest");
    await approve(mesh);
    expect(await task.result()).toEqual([1, 2]);
  });

  test("tries a failed effect again, and finishes one that runs beside a question", async () => {
    const mesh = await hosted();
    const task = await mesh.submit(Runner, "run", "ask");
    await approve(mesh);
    expect(await task.result()).toEqual(["slow", true]);
    expect(service.output.stdout.match(/slow effect/g)).toHaveLength(1);
  });
});
