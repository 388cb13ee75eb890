import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { agent, topic, type Capability } from "@plexus/core";
import { forward } from "@plexus/gateway";
import type { Mesh } from "@plexus/mesh";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { freePort } from "../../support/free-port.ts";
import { useMeshes } from "../../support/mesh.ts";
import type { TestProcess } from "../../support/processes.ts";
import { noPython, startPython } from "../../support/python.ts";

const PATIENTLY = { timeout: 60_000 };
const secret = "ours";
const quickly = { first: "10ms", max: "10ms" } as const;
const Labels = topic("labels.{printer}", {
  schema: z.object({ printer: z.string(), file: z.string() }),
  durable: true,
});

const start = (port: number) =>
  startPython(join(import.meta.dirname, "guards.py"), port, { SERVICE_SECRET: secret });

describe.skipIf(noPython)("a service with the Python package", () => {
  const t = useMeshes();
  let service: TestProcess;
  let url: string;
  let folder: string;
  beforeAll(async () => {
    const port = await freePort();
    url = `http://127.0.0.1:${port}`;
    folder = mkdtempSync(join(tmpdir(), "plexus-labels-"));
    service = await start(port);
  });
  afterAll(async () => {
    await service?.kill();
    rmSync(folder, { recursive: true, force: true });
  });

  test.each(["cancel", "timeout", "drain"])(
    "after a %s, the key's next execution waits for the handler's thread",
    async (cause) => {
      const file = join(folder, cause);
      const limit: Pick<Capability, "timeout"> = cause === "timeout" ? { timeout: "400ms" } : {};
      const Printer = agent("printer", {
        capabilities: { print: { on: Labels, durable: { retry: quickly }, ...limit } },
      });
      const print = forward(`${url}/print_label`, { secret });
      const executions: { id: string; isPrinted: boolean }[] = [];
      const host = (mesh: Mesh) =>
        mesh.host(
          Printer,
          {
            async print(label, context) {
              executions.push({ id: context.id, isPrinted: existsSync(file) });
              await print(label, context);
            },
          },
          { drainTimeout: "10ms" },
        );
      const [mesh, other] = await Promise.all([t.join(), t.join()]);
      const first = await host(mesh);
      for (const _ of ["address", "return slip"])
        await mesh.publish(Labels, { printer: "a", file });
      await service.waitForLine(`printing ${file}`, PATIENTLY.timeout);
      if (cause === "cancel") await mesh.tasks.get(executions[0]!.id).cancel();
      if (cause === "drain") await Promise.all([first.drain(), host(other)]);
      await expect.poll(() => executions[1], PATIENTLY).toMatchObject({ isPrinted: true });
    },
  );

  test("after its host has died, the work's next execution waits for that thread too", async () => {
    const file = join(folder, "death");
    const address = { url, models: url, token: "" }; // the service refuses /watch, which ends nothing
    const body = JSON.stringify({ id: "label 7", attempt: 1, input: { file }, ...address });
    const headers = { authorization: `Bearer ${secret}` };
    const post = () => fetch(`${url}/print_label`, { method: "POST", headers, body });
    const first = await post();
    await service.waitForLine(`printing ${file}`, PATIENTLY.timeout);
    await first.body!.cancel();
    await service.waitForLine(`leaving ${file}`, PATIENTLY.timeout);
    expect(await (await post()).json()).toMatchObject({ output: true });
  });

  test("the table of outages judges the causes of an exception", async () => {
    const retry = { ...quickly, attempts: 1, wait: "1h" } as const;
    const text = { input: z.string(), output: z.string() };
    const Shop = agent("shop", {
      capabilities: {
        ship: { ...text, durable: { retry } },
        insist: { ...text, durable: { retry: quickly } },
      },
    });
    const [mesh, ship] = [await t.join(), forward<string>(`${url}/ship`, { secret })];
    await mesh.host(Shop, { ship, insist: ship });
    const run = async (fault: string) => (await mesh.submit(Shop, "ship", fault)).result();
    const outages = await Promise.all(["refused", "503", "connect timeout"].map(run));
    expect(outages).toEqual(["shipped", "shipped", "shipped"]);
    await expect(run("404")).rejects.toThrow("LookupError: No carrier has the parcel.");
    const final = await mesh.submit(Shop, "insist", "final");
    await expect(final.result()).rejects.toThrow("No such street.");
  });

  test("Python gets only text that it can encode", async () => {
    const Shop = agent("shop", {
      capabilities: { echo: { input: z.string(), output: z.string() } },
    });
    const mesh = await t.join();
    await mesh.host(Shop, { echo: forward(`${url}/echo`, { secret }) });
    const text = "\ude9a, a whole 🚚, the letters \\ud83d, and \\\ud83d";
    expect(await mesh.get(Shop).echo(text)).toBe(text.toWellFormed());
  });

  test("a task that ends the service is isolated, and its neighbours use no attempt", async () => {
    const port = await freePort();
    let scanner = await start(port);
    const over = new AbortController();
    const supervising = (async () => {
      while ((await scanner.result) && !over.signal.aborted) scanner = await start(port);
    })();
    onTestFinished(async () => {
      over.abort();
      const killing = setInterval(() => void scanner.kill(), 100);
      await supervising.finally(() => clearInterval(killing));
    });
    const durable = { deliveries: 2, retry: { ...quickly, attempts: 1 } };
    const Scanner = agent("scanner", {
      capabilities: { scan: { input: z.string(), output: z.string(), durable } },
    });
    const mesh = await t.join();
    await mesh.host(Scanner, { scan: forward(`http://127.0.0.1:${port}/scan`, { secret }) });
    const run = async (page: string) => (await mesh.submit(Scanner, "scan", page)).result();
    expect(await Promise.allSettled(["cover", "corrupt", "index"].map(run))).toMatchObject([
      { value: "cover" },
      { reason: { code: "AGENT_LOST" } },
      { value: "index" },
    ]);
  }, 90_000);
});
