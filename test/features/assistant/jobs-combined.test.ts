import { assistant, conversation } from "@plexus/assistant";
import { tool } from "@plexus/llm";
import { beforeEach, describe, expect, it } from "vitest";
import { z } from "zod";
import { until, useAssistants } from "../../support/assistants.ts";
import { openShop } from "../../support/chat-page.ts";
import { PATIENT, ask, lastText, obedient, orders, untilJobs } from "../../support/jobs.ts";
import { lowerWaitingLimit } from "../../support/waiting-limit.ts";

const rig = useAssistants();
beforeEach(() => rig.provider.always(obedient));

const spec = { description: "Digs", input: z.object({}), background: true, run: () => "gold" };
const miner = assistant("miner", {
  tools: [tool("dig", spec), tool("blast", { ...spec, approve: true })],
  userApproves: ["blast"],
});

it("an open page shows a job's question, delivers the click, and shows the turn of the result", async () => {
  await rig.host(miner);
  const more = [{ assistant: "miner", background: true }];
  const page = await (await openShop(rig, undefined, { more })).open();
  await page.chat.sendMessage({ text: orders([ask("miner", [["blast"]])]) });
  await expect.poll(page.lines, PATIENT).toContain("tool-blast approval-requested");
  await page.respond();
  await expect.poll(() => page.lines().at(-1), PATIENT).toContain("gold");
  await expect.poll(page.lines, PATIENT).toContain("tool-blast output-available");
  expect(page.chat.messages.filter(({ role }) => role === "user")).toHaveLength(1);
});

it("a question below a colleague that was asked in the foreground reaches the root, and so does the result", async () => {
  await rig.host(miner);
  await rig.host(assistant("mid", { tools: [{ assistant: "miner", background: true }] }));
  const { mesh } = await rig.host(assistant("lead", { tools: [{ assistant: "mid" }] }));
  const chat = conversation(mesh, "lead", "c");
  await chat.send(orders([ask("mid", [ask("miner", [["blast"]])])])).result;
  const asked = (await until(chat.follow(), ({ type }) => type === "question")).at(-1)!;
  await chat.answer((asked as { id: string }).id, true).result;
  await expect.poll(() => lastText(chat), PATIENT).toContain("gold");
});

it("an assistant with one slot waits for jobs of itself, which a function offers, and reads a job's file", async () => {
  const data = Buffer.alloc(20_000, "ore ").toString("base64");
  const scan = tool("scan", { ...spec, run: () => ({ mediaType: "text/plain", data }) });
  const tools = () => [scan, { assistant: "lead", background: true }];
  const { mesh } = await rig.host(assistant("lead", { tools, jobs: { slots: 1 } }));
  const chat = conversation(mesh, "lead", "c");
  await chat.send(orders([ask("lead", [ask("lead", [["scan"]])], [["wait_for_jobs"]])])).result;
  await untilJobs(chat, "completed", "completed", "completed");
  expect(JSON.stringify(rig.provider.calls.map(({ body }) => body))).toContain("ore ore ore");
});

describe("a host that has as many waiting jobs as it may", () => {
  lowerWaitingLimit(1);

  it.each([undefined, "acme"])("still runs the jobs below them (tenant %s)", async (tenant) => {
    const tools = [tool("dig", spec), { assistant: "lead", background: true }];
    const { mesh } = await rig.host(assistant("lead", { tools, jobs: { slots: 1 } }));
    const chat = conversation(mesh, "lead", "c", { tenant });
    const branch = ask("lead", [ask("lead", [["dig"]])], [["wait_for_jobs"]]);
    await chat.send(orders([branch, branch])).result;
    await untilJobs(chat, ...Array<string>(6).fill("completed"));
    expect(await lastText(chat)).toContain("gold");
  });
});
