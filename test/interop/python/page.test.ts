import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { topic } from "@plexus/core";
import { spawnNode } from "@plexus/testing";
import { describe, expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { startPlexus } from "../../support/cli.ts";
import { freePort } from "../../support/free-port.ts";
import { useMeshes } from "../../support/mesh.ts";
import { useModels } from "../../support/models.ts";
import { startProcess } from "../../support/processes.ts";
import { PACKAGE, PYTHON, PYTHON_ENV, noPython, startPython } from "../../support/python.ts";

const root = join(import.meta.dirname, "..", "..", "..");
const page = readFileSync(join(root, "docs", "guides", "outside-events.md"), "utf8");
const PATIENTLY = { timeout: 90_000, interval: 200 };
const Reply = z.object({ customer: z.string(), text: z.string() });
const Replies = topic("replies.{customer}", { schema: Reply, durable: true });
const schema = Reply.extend({ order: z.string() });
const Tickets = topic("tickets.{customer}", { schema, durable: true });

/** Writes the programs of a page into a folder, each under the name in its first line. */
function writePage(text = page): string {
  const folder = mkdtempSync(join(root, "test", ".page-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  for (const [, code, name] of text.matchAll(/```\w+\n((?:\/\/|#) (\w+\.\w+)\n.*?)```/gs))
    writeFileSync(join(folder, name!), code!);
  return folder;
}

describe.skipIf(noPython)("the manual's page on Python", { timeout: 240_000 }, () => {
  const t = useMeshes();
  const stubs = useModels();

  test.each([
    ["desk.py", 1, "refunding A7"],
    ["service.py", 1, "refunding A7"],
    ["graph.py", 2, "hosting"],
  ])("%s replies after an approval, and pays for %i model calls", async (file, calls, said) => {
    const folder = writePage();
    const [mesh, provider, port] = await Promise.all([t.join(), stubs.server(), freePort()]);
    provider.always(({ tools, messages }) =>
      tools.length > 0 && messages.length === 1
        ? { kind: "reply", toolCalls: [{ name: "lookup", input: { order: "A7" } }] }
        : { kind: "reply", text: "We are sorry." },
    );
    const model = { PLEXUS_LLM_BASE_URL: provider.url, PLEXUS_LLM_MODEL: "stub-model" };
    const where = { PLEXUS_SERVERS: t.broker.url, PLEXUS_MESH: t.name, SERVICE_PORT: String(port) };
    const env = { ...PYTHON_ENV, PYTHONPATH: PACKAGE, SECRET: "page", ...model, ...where };
    const meshFile = join(folder, "mesh.ts");
    writeFileSync(meshFile, readFileSync(meshFile, "utf8").replace("desk.py", file));
    const isPlain = file === "service.py";
    await using host = isPlain
      ? spawnNode(join(folder, "host.ts"), { env })
      : startPlexus(["run", "desk"], env, folder);
    await using service = isPlain ? await startPython(join(folder, file), port, env) : undefined;
    const replies: unknown[] = [];
    await mesh.subscribe(Replies, (reply) => void replies.push(reply));

    await mesh.publish(Tickets, { customer: "ada", order: "A7", text: "It broke." });
    const open = async () => (await mesh.questions.list({ state: "open" })).questions;
    await expect.poll(open, PATIENTLY).toHaveLength(1);
    await mesh.questions.answer((await open())[0]!.id, true);

    await expect
      .poll(() => replies, PATIENTLY)
      .toEqual([{ customer: "ada", text: "We are sorry." }]);
    expect(provider.count).toBe(calls);
    await (service ?? host).waitForLine(said);
    expect(host.stderr()).not.toContain("Plexus-Key");
  });

  test("the README's handler refunds once a person has allowed it", async () => {
    const folder = writePage(readFileSync(join(root, "README.md"), "utf8"));
    const agents = { desk: { command: ["python3", "refunds.py"] } };
    writeFileSync(join(folder, "mesh.ts"), `export default ${JSON.stringify({ agents })};`);
    const Returns = topic("returns.{customer}", {
      schema: z.object({ customer: z.string(), order: z.string() }),
      durable: true,
    });
    const mesh = await t.join();
    const where = { PLEXUS_SERVERS: t.broker.url, PLEXUS_MESH: t.name };
    const env = { ...PYTHON_ENV, PYTHONPATH: PACKAGE, ...where };
    await using host = startPlexus(["run", "desk"], env, folder);

    await mesh.publish(Returns, { customer: "ada", order: "A7" });
    const open = async () => (await mesh.questions.list({ state: "open" })).questions;
    await expect.poll(open, PATIENTLY).toMatchObject([{ value: "Refund A7?" }]);
    await mesh.questions.answer((await open())[0]!.id, true);

    await host.waitForLine("refunding A7");
  });

  test("its test passes", async () => {
    const options = {
      cwd: writePage(),
      env: { ...process.env, ...PYTHON_ENV, PYTHONPATH: PACKAGE },
    };
    const { stdout } = await startProcess([PYTHON, "-m", "pytest", "-q"], options).result;
    expect(stdout).toContain("1 passed");
  });
});
