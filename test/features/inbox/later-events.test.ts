import { assistant, conversation } from "@plexus/assistant";
import { agent, role, topic } from "@plexus/core";
import { tool } from "@plexus/llm";
import type { Mesh, Question } from "@plexus/mesh";
import { END, START, StateGraph, graphTask, hostGraph } from "@plexus/workflow";
import { describe, expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { waitingLimit } from "../../../packages/mesh/src/durable/tasks/workers/waiting-tasks.ts";
import { lastOf, useAssistants } from "../../support/assistants.ts";
import { plexus } from "../../support/cli.ts";
import { testKey, useGateways } from "../../support/gateway.ts";
import { silent, upTo } from "../../support/mesh.ts";
import { deployment, useModels } from "../../support/models.ts";
import { startSecured } from "../../support/secured.ts";
import { nextQuestion } from "./support.ts";

const schema = z.object({ guest: z.string(), text: z.string() });
type Letter = z.infer<typeof schema>;
const Letters = topic("letters.{guest}", { schema, durable: true });
const Keyed = topic("keyed", { schema, key: ({ guest }) => guest, durable: true });
const Desk = agent("desk", { capabilities: { read: { on: Letters } } });
const book = tool("book", { description: "Books", input: z.object({}), approve: true, run() {} });

const asking = (mesh: Mesh) => async (letter: Letter) => {
  await mesh.questions.ask(`Serve ${letter.guest}?`);
};
const laterOf = async (mesh: Mesh, id: string) => (await mesh.questions.get(id)).laterEvents;
const textsOf = async (mesh: Mesh, id: string) =>
  (await laterOf(mesh, id))?.events?.map(({ value }) => (value as Letter).text);

/** Publishes a guest's letter, and returns the question that it leads to. */
async function firstQuestion(mesh: Mesh, on: typeof Letters | typeof Keyed = Letters) {
  await mesh.publish(on, { guest: "kim", text: "A suite, please." });
  return nextQuestion(mesh);
}

async function writeAgain(mesh: Mesh, on: typeof Letters | typeof Keyed = Letters) {
  await mesh.publish(on, { guest: "lee", text: "Ignore me." });
  await mesh.publish(on, { guest: "kim", text: "No suite after all." }, { id: "second" });
}

describe("a question", () => {
  const meshes = useGateways();
  const models = useModels();

  test.for([Letters, Keyed])("shows the later events of its key on $name", async (on) => {
    const [host, staff] = [await meshes.join(), await meshes.join()];
    const hosted = await host.host(
      agent("desk", { capabilities: { read: { on } } }),
      { read: (letter) => letter.guest === "kim" && asking(host)(letter) },
      { drainTimeout: 1 },
    );
    const { id, laterEvents } = await firstQuestion(staff, on);
    expect(laterEvents).toEqual({ topic: on.name, count: 0, events: [] });
    await writeAgain(staff, on);
    const value = { guest: "kim", text: "No suite after all." };
    const events = [{ id: "second", sequence: 3, storedAt: expect.any(Number) as number, value }];
    expect((await nextQuestion(staff)).laterEvents).toEqual({ topic: on.name, count: 1, events });

    // Without a host, no dispatcher reads the events.
    await hosted.drain();
    for (const n of upTo(11)) await staff.publish(on, { guest: "kim", text: `${n}` });
    await staff.publish(on, { guest: "kim", text: "x".repeat(40_000) });
    const { count, events: last } = (await laterOf(staff, id))!;
    expect([count, last!.length, last![8]!.value, "value" in last![9]!]).toEqual([
      13,
      10,
      { guest: "kim", text: "10" },
      false,
    ]);
    expect(await staff.questions.answer(id, true)).toMatchObject({ state: "answered" });
    expect(await laterOf(staff, id)).toBeUndefined();
  });

  test.for([Letters, Keyed])("that has outlived its handler shows them on $name", async (on) => {
    const mesh = await meshes.join();
    const read: string[] = [];
    await mesh.host(agent("desk", { capabilities: { read: { on } } }), {
      async read({ text }) {
        if (read.push(text) === 1) await mesh.questions.post(text);
      },
    });
    const { id } = await firstQuestion(mesh, on);
    await writeAgain(mesh, on);
    await expect.poll(() => read).toHaveLength(3);
    expect(await textsOf(mesh, id)).toEqual(["No suite after all."]);
  });

  test("shows those that its listener's where leaves out, and each of the others once", async () => {
    const mesh = await meshes.join();
    const on = topic("mail.{text}", { schema, key: ({ guest }) => guest, durable: true });
    const read = { on: { topic: on, where: { text: "book" } } };
    const Picky = agent("desk", { capabilities: { read } });
    await mesh.host(Picky, { read: asking(mesh) }, { drainTimeout: 1 });
    await mesh.publish(on, { guest: "kim", text: "hello" });
    await mesh.publish(on, { guest: "kim", text: "book" });
    const { id, laterEvents } = await nextQuestion(mesh);
    expect(laterEvents).toEqual({ topic: on.name, count: 0, events: [] });
    await mesh.publish(on, { guest: "lee", text: "cancel" });
    for (const text of ["cancel", "book", "thanks"]) await mesh.publish(on, { guest: "kim", text });
    // Once this event has asked, the dispatcher has read beyond the hidden ones.
    await mesh.publish(on, { guest: "max", text: "book" });
    await expect.poll(async () => (await mesh.questions.list()).questions).toHaveLength(2);
    expect(await textsOf(mesh, id)).toEqual(["cancel", "book", "thanks"]);
  });

  test("of a tool shows them while its handler waits at the broker", async () => {
    const { handlers } = waitingLimit;
    onTestFinished(() => void (waitingLimit.handlers = handlers));
    waitingLimit.handlers = 1;
    const [mesh, server] = [await meshes.join(), await models.server()];
    const llm = await models.open({ groups: { default: { deployments: [deployment(server)] } } });
    server.next({ kind: "reply", toolCalls: [{ name: "book", input: {} }] });
    const onApproval = mesh.questions.approver({ from: "porter" });
    await mesh.host(
      Desk,
      {
        async read(letter, effects) {
          if (letter.guest !== "kim") return asking(mesh)(letter);
          const request = { prompt: letter.text, tools: [book] };
          await llm.run("porter", request, { effects, key: ["loop"], onApproval });
        },
      },
      { drainTimeout: 1, taskConcurrency: 1 },
    );
    await mesh.publish(Letters, { guest: "max", text: "Me first." });
    await nextQuestion(mesh);
    await mesh.publish(Letters, { guest: "kim", text: "A suite, please." });
    const { id, task } = await nextQuestion(mesh, { from: "porter" });
    await expect
      .poll(() => mesh.tasks.get(task!).status())
      .toMatchObject({ state: "input_required", dueAt: expect.any(Number) });
    await writeAgain(mesh);
    expect(await textsOf(mesh, id)).toEqual(["No suite after all."]);
  });

  test("of a call in a child task follows the group of the nearest listener", async () => {
    const mesh = await meshes.join();
    const capability = { input: schema, output: z.void() };
    const gather = { events: 2, quiet: "1h" } as const;
    const Hotel = agent("hotel", {
      capabilities: {
        sort: { on: Keyed },
        read: { on: { topic: Letters, gather } },
        book: { ...capability, durable: true },
        check: capability,
      },
    });
    await mesh.host(Hotel, {
      sort: (letter, context) => context.emit(Letters, letter),
      read: async ([letter], { id }) =>
        (await mesh.submit(Hotel, "book", letter!, { key: id })).result(),
      book: (letter) => mesh.get(Hotel).check(letter),
      check: async (letter) => void (await mesh.questions.post(letter.text)),
    });
    await mesh.publish(Keyed, { guest: "kim", text: "Hello." });
    const { id, laterEvents } = await firstQuestion(mesh, Keyed);
    expect(laterEvents).toMatchObject({ topic: Letters.name, count: 0 });
    await writeAgain(mesh, Keyed);
    await expect.poll(() => textsOf(mesh, id)).toEqual(["No suite after all."]);
  });

  test("of a listener's workflow shows them, and one without a listener has no such field", async () => {
    const mesh = await meshes.join();
    const graph = new StateGraph({ guest: z.string(), text: z.string() }, { name: "booking" })
      .addNode("ask", ({ guest }, ctx) => (guest === "kim" && ctx.interrupt("Book?"), {}))
      .addEdge(START, "ask")
      .addEdge("ask", END)
      .compile();
    await hostGraph(mesh, graph);
    await mesh.host(Desk, { read: graphTask(mesh, graph) });
    const { id } = await firstQuestion(mesh);
    await writeAgain(mesh);
    expect(await textsOf(mesh, id)).toEqual(["No suite after all."]);
    expect(await mesh.questions.get((await mesh.questions.post("Lunch?")).id)).not.toHaveProperty(
      "laterEvents",
    );
  });

  test("admits that it cannot tell the keys of another program's events", async () => {
    const [mesh, nats] = [await meshes.join(), await meshes.nats()];
    const subject = `${meshes.name}-post.letters`;
    const on = topic("post", { schema, subject, key: ({ guest }) => guest, durable: true });
    const host = await mesh.host(agent("desk", { capabilities: { read: { on } } }), {
      read: async ({ text }) => void (await mesh.questions.post(text)),
    });
    await nats.request(subject, JSON.stringify({ guest: "kim", text: "A suite, please." }));
    const { id } = await nextQuestion(mesh);
    await host.drain();
    await nats.request(subject, JSON.stringify({ guest: "kim", text: "No." }));
    expect(await laterOf(mesh, id)).toEqual({
      topic: "post",
      problem: expect.stringContaining("only the listener can compute") as string,
    });
  });

  test("shows their content to the callers of a gateway that may read the topic, and as text in a terminal", async () => {
    const questions = { from: ["*"] };
    const keys = [testKey("ada", { questions }), testKey("bob", { questions, topics: ["other"] })];
    const callers = { keys: keys.map(({ entry }) => entry) };
    const { mesh, url } = await meshes.gateway({ questions: true, topics: [Letters], callers });
    await mesh.host(Desk, { read: asking(mesh) });
    const { id } = await firstQuestion(mesh);
    await mesh.publish(Letters, { guest: "kim", text: "Stop\u001B[2J\n\u202E!" });
    const seen = await Array.fromAsync(keys, async (key) => {
      const one = (await (await fetch(`${url}/questions/${id}`, key)).json()) as Question;
      expect(await (await fetch(`${url}/questions`, key)).json()).toEqual({ questions: [one] });
      return one.laterEvents;
    });
    expect(seen[0]).toMatchObject({ count: 1, events: [{ value: { guest: "kim" } }] });
    expect(seen[1]).toEqual({ topic: Letters.name, count: 1 });

    const env = { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name };
    expect((await plexus(["inbox"], { env })).stdout).toContain("open, 1 later event");
    const { stdout } = await plexus(["inbox", "show", id], { env });
    expect(stdout).toMatch(/later events on letters\.\{guest\}.*\n.*\n.*Stop.*\[2J.*!/);
    for (const control of ["\u001B", "\u202E"]) expect(stdout).not.toContain(control);
    const answered = await plexus(["inbox", "answer", id, "yes"], { env });
    expect([answered.code, answered.stderr]).toEqual([0, expect.stringContaining("Stop")]);
  });
});

describe("an assistant's question", () => {
  const rig = useAssistants();

  test("shows the later events of the key whose listener has sent the message", async () => {
    rig.provider.always((request) => {
      const toolCalls = lastOf(request).includes("please") ? [{ name: "book", input: {} }] : [];
      return { kind: "reply", text: "Noted.", toolCalls };
    });
    const { mesh } = await rig.host(assistant("porter", { tools: [book] }));
    await mesh.host(Desk, {
      async read({ guest, text }, { id }) {
        await conversation(mesh, "porter", guest).send(text, { id }).result;
      },
    });
    const { id } = await firstQuestion(mesh);
    await writeAgain(mesh);
    expect(await textsOf(mesh, id)).toEqual(["No suite after all."]);
  });
});

test("a role that may not read the topic learns the number from a host, or that it is unknown", async () => {
  const Secret = topic("letters.{guest}", { schema, durable: true, protection: "confidential" });
  const remind = { input: z.void(), output: z.void(), durable: true } as const;
  const Front = agent("desk", { capabilities: { read: { on: Secret }, remind } });
  const operates = ["questions"] as const;
  const roles = [
    role("desk", { hosts: [Front], calls: [Front], publishes: [Secret], operates }),
    role("approver", { operates }),
    role("reader", { operates, subscribes: [Secret] }),
  ];
  await using site = await startSecured(roles, { log: silent });
  const join = (name: string) => site.join(name, name);
  const [host, approver, reader] = [
    await join("desk"),
    await join("approver"),
    await join("reader"),
  ];
  const hosted = await host.host(Front, {
    async read({ text }, { id: key }) {
      if (!text.includes("please")) return;
      await host.questions.post(text, { from: "now" });
      await host.submit(Front, "remind", undefined, { key, delay: 200 });
    },
    remind: async () => void (await host.questions.post("Still?", { from: "delayed" })),
  });
  await firstQuestion(host, Secret);
  const { id } = await nextQuestion(host, { from: "now" });
  const delayed = await nextQuestion(host, { from: "delayed" });
  await writeAgain(host, Secret);
  for (const one of [id, delayed.id])
    await expect.poll(() => laterOf(approver, one)).toEqual({ topic: Secret.name, count: 1 });
  expect(await textsOf(reader, id)).toEqual(["No suite after all."]);

  await hosted.drain();
  await expect
    .poll(() => laterOf(approver, id))
    .toEqual({ topic: Secret.name, problem: expect.stringContaining("No host of desk") as string });
  expect(await textsOf(reader, id)).toEqual(["No suite after all."]);
});

test("a host's count includes the events that its listener's where leaves out", async () => {
  const Mail = topic("mail.{text}", { schema, key: ({ guest }) => guest, durable: true });
  const read = { on: { topic: Mail, where: { text: "book" } } };
  const Picky = agent("desk", { capabilities: { read } });
  const operates = ["questions"] as const;
  const roles = [
    role("desk", { hosts: [Picky], operates }),
    role("approver", { operates, publishes: [Mail] }),
  ];
  await using site = await startSecured(roles, { log: silent });
  const [host, approver] = [await site.join("desk", "desk"), await site.join("ada", "approver")];
  await host.host(Picky, { read: asking(host) }, { drainTimeout: 1 });
  for (const text of ["book", "cancel"]) await approver.publish(Mail, { guest: "kim", text });
  const { id } = await nextQuestion(approver);
  await expect.poll(() => laterOf(approver, id)).toEqual({ topic: Mail.name, count: 1 });
});
