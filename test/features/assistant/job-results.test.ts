import { assistant, conversation, type AssistantOptions } from "@plexus/assistant";
import { tool } from "@plexus/llm";
import { validateUIMessages } from "ai";
import { beforeEach, expect, it } from "vitest";
import { z } from "zod";
import { useAssistants } from "../../support/assistants.ts";
import { ask, atRest, lastText, obedient, orders, untilJobs } from "../../support/jobs.ts";
import { sourceOfJob } from "../../../packages/assistant/src/team/colleague.ts";
import { Source } from "../../../packages/assistant/src/client/source.ts";

const rig = useAssistants();
beforeEach(() => rig.provider.always(obedient));
const lastPrompt = () => JSON.stringify(rig.provider.calls.at(-1)!.body);

// A synthetic file with the signature of a PNG, so large that the state holds a reference to it.
const data = Buffer.concat([
  Buffer.from("89504e470d0a1a0a", "hex"),
  Buffer.alloc(9_000, 7),
]).toString("base64");
const text = `${"Sand. ".repeat(80)}Then gold.`;
const survey = (ready?: Promise<void>) =>
  tool("survey", {
    description: "Surveys",
    input: z.object({}),
    background: true,
    approve: true,
    run: async () => (await ready, { text, map: { mediaType: "image/png", data } }),
  });

async function open(spec: AssistantOptions) {
  const { mesh } = await rig.host(assistant("lead", spec));
  return (id: string) => conversation(mesh, "lead", id);
}

it("a job that was approved after an edited message goes on, and every copy has its whole result", async () => {
  const gate = Promise.withResolvers<void>();
  const named = await open({ tools: [survey(gate.promise)] });
  const chat = named("c");
  const { questions } = await chat.send(orders([["survey"]])).result;
  await chat.send("Hury", { id: "typo" }).result;
  await chat.answer(questions[0]!.id, true).result;
  await chat.send("Hurri", { replaces: "typo", id: "again" }).result;
  gate.resolve();
  await untilJobs(chat, "completed");
  await atRest(chat);
  await chat.send("Hurry", { replaces: "again", id: "last" }).result;

  const copies = [await chat.fork(), await chat.fork({ before: "last" })];
  for (const format of ["ui", "openai"] as const) {
    await named(format).import(await copies[0]!.export({ format }));
    copies.push(named(format));
  }
  await chat.delete();
  for (const copy of copies) {
    await copy.send("And?").result;
    expect(
      [text, `image/png;base64,${data}`].map((part) => lastPrompt().split(part).length - 1),
    ).toEqual([1, 1]);
  }
  await copies[0]!.send(orders([["wait_for_jobs", { jobs: ["job-1"] }]])).result;
  expect(await lastText(copies[0]!)).toContain(text);
});

it("an assistant's job keeps its question through an edit, and only a job is told that its last answer counts", async () => {
  await rig.host(assistant("scout", { tools: [survey()] }));
  const chat = (await open({ tools: [{ assistant: "scout", background: true }] }))("c");
  await chat.send(orders([ask("scout", [["survey"]])])).result;
  await chat.send("Hury", { id: "typo" }).result;
  await untilJobs(chat, "waiting");
  const question = (await atRest(chat)).find((one) => one.type === "question")!;
  await chat.send("Hurry", { replaces: "typo" }).result;
  await (await chat.fork()).delete();
  await chat.answer(question.id, true).accepted;
  await untilJobs(chat, "completed", "completed");

  expect(await lastText(chat)).toContain("Then gold.");
  for (const { body, tools } of rig.provider.calls)
    expect(JSON.stringify(body).includes("only your last answer")).toBe(tools.includes("survey"));
});

const before = ({ text: said }: { text: string }) =>
  said.startsWith("Look") ? { block: `Not "${said}"` } : { rewrite: said.replace("PIN-7", "***") };

it("an export keeps what the user wrote, and its import keeps from the model what a check did", async () => {
  const input = z.object({});
  const pin = tool("pin", { description: "Asks", input, output: z.string(), by: "user" });
  const named = await open({ tools: [pin], checks: { before } });
  const chat = named("c");
  await chat.send("Look, PIN-7", { attachments: [{ mediaType: "image/png", data }] }).result;
  const { questions } = await chat.send(orders([["pin"]])).result;
  await chat.answer(questions[0]!.id, { output: "It is PIN-7" }).result;

  const messages = await validateUIMessages({ messages: await chat.export() });
  expect(JSON.stringify(messages)).toMatch(/Look, PIN-7.*It is PIN-7/);
  await named("ui").import(messages);
  await named("openai").import(await named("ui").export({ format: "openai" }));
  for (const id of ["ui", "openai"]) {
    await named(id).send("And?").result;
    expect(lastPrompt()).toContain("It is ***");
    expect(lastPrompt()).not.toMatch(/PIN-7|image\/png/);
  }
});

const leadWith = (context: z.ZodType) => assistant("lead", { tools: [survey()], context });

it("an approved call that waits for a host stays owed through an edit of a later message", async () => {
  const first = await rig.host(leadWith(z.string()), { drainTimeout: "100ms" });
  const chat = conversation(await rig.meshes.join(), "lead", "c");
  const { questions } = await chat.send(orders([["survey"]]), { context: "north" }).result;
  // The approval waits behind a turn, until a deploy has changed the context's schema.
  await chat.send("hang", { id: "typo", context: "north" }).accepted;
  await chat.answer(questions[0]!.id, true).accepted;
  await first.drain();
  const second = await rig.host(leadWith(z.number()));
  await atRest(chat);
  expect(await chat.jobs()).toEqual([]);
  await chat.send("Hurri", { replaces: "typo", id: "again", context: 1 }).result;
  await second.drain();
  await rig.host(leadWith(z.unknown()));
  await untilJobs(chat, "completed");
  await atRest(chat);

  await chat.send("Hurry", { replaces: "again", context: 1 }).result;
  expect(lastPrompt()).toContain(text);
}, 90_000);

it("the command of an answer succeeds if the job has relayed that answer first", async () => {
  const { mesh } = await rig.host(assistant("scout", { tools: [survey()] }));
  const chat = (await open({ tools: [{ assistant: "scout", background: true }] }))("c");
  await chat.send(orders([ask("scout", [["survey"]])])).result;
  await untilJobs(chat, "waiting");
  const { id } = (await atRest(chat)).find((one) => one.type === "question")!;
  const answer = { question: id, approved: true };
  // An owner has forwarded the command, and has died before it stored the answer.
  await sourceOfJob(mesh, "c", (await chat.jobs())[0]!).sendCommand("answer", answer, {
    id: "yes",
  });
  await untilJobs(chat, "completed", "completed");

  const repeated = new Source(mesh, "lead", "c").sendCommand("answer", answer, { id: "yes" });
  expect(await repeated).toMatchObject({ repeated: true });
});
