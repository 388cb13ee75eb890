import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { topic } from "@plexus/core";
import { spawnNode } from "@plexus/testing";
import { describe, expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { freePort } from "../../support/free-port.ts";
import { useMeshes } from "../../support/mesh.ts";
import { useModels } from "../../support/models.ts";
import { noPython, startPython } from "../../support/python.ts";

const root = join(import.meta.dirname, "..", "..", "..");
const page = readFileSync(join(root, "docs", "guides", "outside-events.md"), "utf8");
const PATIENTLY = { timeout: 90_000, interval: 200 };
const Reply = z.object({ customer: z.string(), text: z.string() });
const Replies = topic("replies.{customer}", { schema: Reply, durable: true });
const schema = Reply.extend({ order: z.string() });
const Tickets = topic("tickets.{customer}", { schema, durable: true });

describe.skipIf(noPython)("the manual's page on Python", { timeout: 240_000 }, () => {
  const t = useMeshes();
  const stubs = useModels();

  test.each([
    ["service.py", 1, "refunding A7\n"],
    ["graph.py", 2, ""],
  ])("%s replies after an approval, and pays for %i model calls", async (file, calls, said) => {
    const folder = mkdtempSync(join(root, "test", ".page-"));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    for (const [, code, name] of page.matchAll(/```\w+\n((?:\/\/|#) (\w+\.\w+)\n.*?)```/gs))
      writeFileSync(join(folder, name!), code!);
    const [mesh, provider, port] = await Promise.all([t.join(), stubs.server(), freePort()]);
    provider.always(({ tools, messages }) =>
      tools.length > 0 && messages.length === 1
        ? { kind: "reply", toolCalls: [{ name: "lookup", input: { order: "A7" } }] }
        : { kind: "reply", text: "We are sorry." },
    );
    const shared = { PORT: String(port), SECRET: "page", SERVICE_SECRET: "page" };
    const model = { PLEXUS_LLM_BASE_URL: provider.url, PLEXUS_LLM_MODEL: "stub-model" };
    const env = { ...shared, ...model, PLEXUS_SERVERS: t.broker.url, PLEXUS_MESH: t.name };
    await using host = spawnNode(join(folder, "host.ts"), { env });
    await using service = await startPython(join(folder, file), port, shared);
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
    expect(service.output.stdout).toContain(said);
    expect(host.stderr()).not.toContain("Plexus-Key");
  });
});
