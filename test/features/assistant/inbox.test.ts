import { assistant, conversation, listAllConversations, serve } from "@plexus/assistant";
import { assistantContract, entity, role } from "@plexus/core";
import { openModels, tool } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { hostGraph } from "@plexus/workflow";
import { expect, it } from "vitest";
import { z } from "zod";
import { askRefund, refund as refundGraph } from "../inbox/support.ts";
import { lastOf, until, useAssistants } from "../../support/assistants.ts";
import { silent } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";

const rig = useAssistants();

/** An assistant that wants to repay the order of each message "repay <order>", and repeats anything else. */
function shop(name: string) {
  const repaid: string[] = [];
  const repay = tool("repay", {
    description: "Repays an order",
    input: z.object({ order: z.string() }),
    approve: true,
    run: ({ order }) => repaid.push(order),
  });
  rig.provider.always((request) => {
    const [, order] = /^repay (\w+)$/.exec(lastOf(request)) ?? [];
    const toolCalls = order ? [{ name: "repay", input: { order } }] : [];
    return { kind: "reply", text: order ? "" : lastOf(request), toolCalls };
  });
  const ask = async (mesh: Mesh, order: string) => {
    const chat = conversation(mesh, name, `about/${order}`, { user: "mia", tenant: "acme" });
    const { questions } = await chat.send(`repay ${order}`).result;
    const listed = await mesh.questions.list({ from: name });
    const question = listed.questions.find((one) => one.conversation === `about/${order}`)!;
    const key = questions[0]!.id;
    const outcome = async () => {
      const events = await until(
        chat.follow(),
        (one) => one.type === "turn-end" && one.inputs.includes(key),
      );
      return events.at(-1);
    };
    return { chat, question, id: question.id, key, outcome };
  };
  return { desk: assistant(name, { tools: [repay] }), repaid, ask };
}

const saying = (words: string) => ({ text: expect.stringContaining(words) as unknown });

it("the inbox shows a conversation's question beside those of a graph of the same name, and one answer counts", async () => {
  const { desk, repaid, ask } = shop("refund");
  const staff = await rig.meshes.join();
  const [host] = await Promise.all([rig.host(desk), hostGraph(staff, refundGraph)]);
  const { questions } = staff;
  const ofGraph = await askRefund(staff, "t");
  const { chat, question, id, outcome } = await ask(staff, "B2");

  expect(question).toEqual({
    id,
    kind: "tool",
    state: "open",
    from: "refund",
    assistant: "refund",
    conversation: "about/B2",
    user: "mia",
    tenant: "acme",
    text: 'May the tool repay run for mia in conversation about/B2 with {"order":"B2"}?',
    value: {
      tool: "repay",
      input: { order: "B2" },
      approve: "yes or no",
      conversation: "about/B2",
      user: "mia",
    },
    schema: expect.objectContaining({ anyOf: expect.any(Array) as unknown }) as unknown,
    askedAt: expect.any(Number) as unknown,
    to: [],
    reminders: 0,
  });
  expect((await questions.list({ graph: "refund" })).questions).toMatchObject([{ id: ofGraph.id }]);
  expect((await questions.list({ tenant: "other" })).questions).toEqual([]);

  // The question is then found in a snapshot.
  const stored = () => staff.threads(assistantContract("refund")).read("acme/mia/about%2FB2");
  while ((await stored()).snapshot === undefined) await chat.send("x".repeat(20_000)).result;
  expect(await questions.get(id)).toEqual(question);

  await expect(questions.answer(id, "perhaps")).rejects.toMatchObject({ code: "INVALID_INPUT" });
  const people = ["ada", "bob", "cy"];
  const answers = await Promise.allSettled(
    people.map((by) => questions.answer(id, "yes", { by, via: "bot" })),
  );
  const by = people[answers.findIndex(({ status }) => status === "fulfilled")];
  expect(answers.filter(({ status }) => status === "rejected")).toMatchObject(
    people.slice(1).map(() => ({ reason: { code: "CONFLICT", details: { by } } })),
  );
  expect(await outcome()).toMatchObject(saying("was approved"));
  expect(repaid).toEqual(["B2"]);

  await host.drain();
  for (const read of [
    () => staff.entities.state("assistant-refund", "k"),
    () => staff.entities.history("assistant-refund", "k").next(),
  ]) {
    await expect(read()).rejects.toThrow("holds the conversations of assistant refund");
  }
  expect((await questions.list({ state: "closed" })).questions).toMatchObject([
    { id, state: "answered", answer: true, by, via: "bot" },
  ]);
});

it("a conversation's question ends by a refusal, in the chat, by withdrawal, deletion and a rule, and its call never runs", async () => {
  const { desk, repaid, ask } = shop("shop");
  const { mesh } = await rig.host(desk);
  const { questions } = mesh;

  const refused = await ask(mesh, "A");
  await questions.answer(refused.id, { approved: false, reason: "worn" });
  expect(await refused.outcome()).toMatchObject(saying("Reason: worn"));

  const inChat = await ask(mesh, "B");
  await inChat.chat.answer(inChat.key, false, { by: "mia" }).result;
  await expect(questions.answer(inChat.id, true)).rejects.toMatchObject({
    code: "CONFLICT",
    details: { state: "answered", by: "mia" },
  });

  const withdrawn = await ask(mesh, "C");
  expect(await questions.withdraw(withdrawn.id)).toMatchObject({ state: "withdrawn" });
  expect(await withdrawn.outcome()).toMatchObject(saying("have withdrawn"));

  const deleted = await ask(mesh, "D");
  await deleted.chat.delete();
  await expect(questions.answer(deleted.id, true)).rejects.toMatchObject({
    code: expect.stringMatching(/^(CONFLICT|NO_QUESTION)$/) as unknown,
  });
  expect(JSON.stringify(await questions.list({ state: "all" }))).not.toContain('"order":"D"');

  const overdue = await ask(mesh, "E");
  await questions.setRule({ from: "shop", expires: 1 });
  expect(await questions.sweep()).toBe(1);
  expect(await questions.get(overdue.id)).toMatchObject({ state: "expired" });
  expect(await overdue.outcome()).toMatchObject(saying("in time"));

  expect(await questions.list()).toEqual({ questions: [] });
  expect(repaid).toEqual([]);
});

it("an entity that is only named like an assistant's is passed over, and keeps its name", async () => {
  const Notes = entity("assistant-notes", {
    state: z.number(),
    initial: 0,
    events: { noted: z.null() },
    fold: { noted: (count) => count + 1 },
    commands: { note: { input: z.null(), output: z.null() } },
  });
  const mesh = await rig.meshes.join();
  await mesh.host(Notes, {
    note(_input, context) {
      context.emit("noted", null);
      return null;
    },
  });
  await mesh.get(Notes, "k").note(null);

  expect(await mesh.questions.list({ state: "all" })).toEqual({ questions: [] });
  expect(await Array.fromAsync(mesh.entities.history(Notes.name, "k"))).toHaveLength(1);
  await expect(rig.host(assistant("notes", {}))).rejects.toThrow("cannot share the name");
});

it("on a secured broker, a conversation and its approval need only the rights to the assistant", async () => {
  const { desk, repaid, ask } = shop("desk");
  await using secured = await startSecured([
    role("host", { hosts: [desk], models: true }),
    role("web", { runs: [{ assistant: "desk" }] }),
    role("staff", { runs: [desk], operates: ["questions"] }),
    role("auditor", { reads: [desk], operates: ["audit"] }),
    role("other", { runs: [{ assistant: "sales" }] }),
  ]);
  const join = (name: string) => secured.join(name, name, { log: silent });
  const [host, web, staff, auditor, other] = await Promise.all([
    join("host"),
    join("web"),
    join("staff"),
    join("auditor"),
    join("other"),
  ]);
  const model = { model: "stub", baseUrl: rig.provider.url, price: { input: 1, output: 1 } };
  await using llm = await openModels({ fleet: host, model });
  const served = await serve(host, desk, { llm });

  const { chat, id, outcome } = await ask(web, "F");
  // Pieces of text are not stored: they have come on the assistant's topic.
  expect(await Array.fromAsync(chat.send("hello"))).toContainEqual(
    expect.objectContaining({ type: "text" }),
  );
  const refusal = {
    code: "UNAUTHORIZED",
    message: expect.stringContaining('runs: [{ assistant: "desk" }]') as unknown,
  };
  await expect(conversation(other, "desk", "c").send("hi").result).rejects.toMatchObject(refusal);
  expect(await other.questions.list()).toMatchObject({ questions: [], denied: true });
  expect(await auditor.questions.get(id)).toMatchObject({ state: "open" });
  await expect(auditor.questions.answer(id, true)).rejects.toMatchObject(refusal);

  expect(await staff.questions.answer(id, true)).toMatchObject({ by: "staff" });
  expect(await outcome()).toMatchObject(saying("was approved"));
  expect(repaid).toEqual(["F"]);
  await staff.audit.flush();
  expect(await Array.fromAsync(auditor.audit.read({ action: "question.answer" }))).toMatchObject([
    { target: id, details: { approved: true } },
  ]);
  const read = conversation(auditor, desk, "about/F", { user: "mia", tenant: "acme" });
  expect(JSON.stringify(await read.history())).toContain("was approved");
  await chat.rename("A refund");
  const { conversations } = await listAllConversations(auditor, desk, { tenant: "acme" });
  expect(conversations).toMatchObject([{ title: "A refund" }]);
  await expect(listAllConversations(other, desk)).rejects.toMatchObject({ code: "UNAUTHORIZED" });
  await served.drain();
});
