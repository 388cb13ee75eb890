import { agent, role } from "@plexus/core";
import { MODEL_CALLS, readModelCalls, tool } from "@plexus/llm";
import { END, START, StateGraph, graphTask, hostGraph, remoteGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { plexus } from "../../support/cli.ts";
import { silent, upTo, useMeshes } from "../../support/mesh.ts";
import { deployment, useModels } from "../../support/models.ts";
import { startSecured } from "../../support/secured.ts";
import { askRefund, nextQuestion, race, refund, refundGraph } from "./support.ts";

const meshes = useMeshes();
const models = useModels();
const schema = z.boolean();
const error = (code: string, text = "") => ({
  code,
  message: expect.stringContaining(text) as unknown,
});

async function hosting(graph = refund) {
  const mesh = await meshes.join();
  await hostGraph(mesh, graph);
  return { mesh, questions: mesh.questions, runs: remoteGraph(mesh, graph) };
}

test("among many runs a preview says that it is one, and the next list has the old question", async () => {
  const { mesh, questions, runs } = await hosting();
  await askRefund(mesh, "old");
  const filter = { preview: true, limit: 500 };
  expect(await questions.list(filter)).toEqual(await questions.list());
  await Promise.all(upTo(400).map((n) => runs.invoke({ total: 40 }, { thread: `t${n}` })));
  const newcomer = (await meshes.join()).questions;
  const first = await newcomer.list(filter);
  expect(first.reading).toBe(true);
  expect(first.questions.length).toBeGreaterThan(0);
  expect(first.questions.map(({ thread }) => thread)).not.toContain("old");
  const second = await newcomer.list(filter);
  expect(second.reading).toBeUndefined();
  expect(second.questions).toHaveLength(401);
});

test("one list has the questions of workflows and programs, page by page", async () => {
  const { mesh, questions } = await hosting();
  await Promise.all(upTo(40).map((n) => askRefund(mesh, `t${n}`)));
  await questions.post({ question: "Deploy?", at: new Date(0) }, { from: "ci", to: "ada" });
  const first = await questions.list({ limit: 5 });
  const rest = await questions.list({ cursor: first.next });
  expect(first.questions.slice(0, 2)).toMatchObject([
    { kind: "program", text: "Deploy?", value: { at: "1970-01-01T00:00:00.000Z" } },
    { kind: "workflow", from: "refund", text: "Refund $40?", schema: { type: "boolean" } },
  ]);
  expect([...first.questions, ...rest.questions]).toEqual((await questions.list()).questions);
  expect(rest.questions).toHaveLength(36);
  expect((await questions.list({ for: "bob" })).questions).toHaveLength(40);
  await expect(questions.get("nope")).rejects.toMatchObject(error("NO_QUESTION"));
  await expect(questions.list({ cursor: "2" })).rejects.toMatchObject(error("INVALID_INPUT"));
});

test.each(["workflow", "program"])(
  "of people who answer a %s at once, one counts and the others are told who",
  async (kind) => {
    const { mesh, questions } = await hosting();
    const people = await Promise.all(["ada", "bob", "eve"].map((name) => meshes.join({ name })));
    for (const round of upTo(5)) {
      const { id, thread } = await (kind === "workflow"
        ? askRefund(mesh, `t${round}`)
        : questions.post("Go?"));
      const { winners, told } = await race(people, id, true);
      expect(told).toMatchObject(upTo(2).map(() => error("CONFLICT", `by ${winners[0]}`)));
      expect(await questions.get(id)).toMatchObject({ state: "answered", by: winners[0] });
      // No late answer has reached the node's next question.
      const open = (await questions.list({ thread })).questions;
      expect(open.map(({ text, problem }) => problem ?? text)).toEqual(thread ? ["How much?"] : []);
    }
  },
);

test("an answer that the schema or the node refuses leaves the question open", async () => {
  const { mesh, questions, runs } = await hosting();
  const first = await askRefund(mesh, "t");
  await expect(questions.answer(first.id, "sure")).rejects.toMatchObject(
    error("INVALID_INPUT", 'Expected "boolean"'),
  );
  await questions.answer(first.id, true, { by: "ada" });
  const { id } = await nextQuestion(mesh);
  await expect(questions.answer(id, 41)).rejects.toMatchObject(
    error("INVALID_INPUT", "more than was asked"),
  );
  await questions.answer(id, 30, { by: "bob" });
  expect((await runs.getState("t")).values).toMatchObject({ paid: 30 });
  expect((await questions.list({ state: "all" })).questions).toMatchObject([
    { by: "bob", answer: 30 },
    { by: "ada", answer: true },
  ]);
});

test("a claim keeps others away until it ends, and a delegation moves the question", async () => {
  const { mesh, questions } = await hosting();
  const { id } = await askRefund(mesh, "t");
  await questions.claim(id, { by: "eve", for: 1 });
  await expect.poll(() => questions.get(id)).not.toHaveProperty("claim");
  await questions.claim(id, { by: "ada" });
  await expect(questions.answer(id, true, { by: "bob" })).rejects.toMatchObject(
    error("CONFLICT", "claimed by ada"),
  );
  await questions.delegate(id, "bob", { by: "ada" });
  await expect(questions.claim(id, { by: "ada" })).rejects.toMatchObject(
    error("CONFLICT", "meant for bob"),
  );
  expect(await questions.answer(id, false, { by: "bob" })).toMatchObject({
    by: "bob",
    delegatedBy: "ada",
  });
});

test("a rule answers or cancels what is overdue, and a late answer does not count", async () => {
  const { mesh, questions, runs } = await hosting();
  const late = await askRefund(mesh, "late");
  await askRefund(mesh, "swept");
  await questions.answer((await askRefund(mesh, "unfit")).id, true);
  await questions.setRule({ from: "refund", expires: 1, otherwise: false });
  await expect(questions.answer(late.id, true)).rejects.toMatchObject(error("CONFLICT", "expired"));
  expect(await questions.sweep()).toBe(1);
  expect((await runs.getState("swept")).values).toMatchObject({ approved: false });
  const unfit = await nextQuestion(mesh); // it takes a number
  await questions.removeRule("refund");
  await questions.setRule({ from: "*", expires: 1 });
  await questions.sweep();
  expect((await runs.getState("unfit")).status).toBe("canceled");
  expect((await questions.get(unfit.id)).state).toBe("expired");
  await expect(questions.ask("Go?")).rejects.toMatchObject(error("TIMEOUT"));
});

test("a program's question expires, is withdrawn, or is asked again if a refinement refuses the answer", async () => {
  const mesh = await meshes.join();
  const { questions } = mesh;
  expect(await questions.ask("Go?", { schema, expires: 20, otherwise: false })).toMatchObject({
    answer: false,
    expired: true,
  });
  const givingUp = new AbortController();
  const given = questions.ask("Go?", { signal: givingUp.signal });
  await nextQuestion(mesh);
  givingUp.abort(new Error("no time"));
  await expect(given).rejects.toThrow("no time");
  expect((await questions.list()).questions).toEqual([]);
  await expect(questions.post("x".repeat(40_000))).rejects.toMatchObject(
    error("MESSAGE_TOO_LARGE"),
  );
  const asking = questions.ask("When?", {
    schema: z.date().refine((day) => day.getTime() > 0, "too early"),
  });
  const { id } = await nextQuestion(mesh);
  await questions.answer(id, new Date(0));
  expect((await nextQuestion(mesh)).problem).toContain("too early");
  await questions.answer(id, "2030-01-01T00:00:00Z");
  expect((await asking).answer).toEqual(new Date("2030-01-01"));
});

test("questions leave with their canceled task and their forgotten person", async () => {
  const graph = refundGraph({ forgettable: true });
  const { mesh } = await hosting(graph);
  const Shop = agent("shop", {
    capabilities: {
      refund: { input: z.object({ total: z.number() }), output: z.unknown(), durable: true },
    },
  });
  await mesh.host(Shop, { refund: graphTask(mesh, graph) });
  const task = await mesh.submit(Shop, "refund", { total: 5 });
  const { id } = await nextQuestion(mesh, { task: task.id });
  await task.cancel();
  await expect.poll(async () => (await mesh.questions.get(id)).state).toBe("withdrawn");
  await mesh.questions.answer((await askRefund(mesh, "ada")).id, true);
  await mesh.forget("ada");
  expect((await (await meshes.join()).questions.list({ state: "all" })).questions).toMatchObject([
    { id },
  ]);
});

test("tools wait in the inbox, inside and outside workflows, and each loop for itself", async () => {
  const mesh = await meshes.join();
  const server = await models.server();
  const llm = await models.open({
    groups: { default: { deployments: [deployment(server)] } },
  });
  let paid = 0;
  const pay = tool("pay", {
    description: "Pays",
    input: z.object({}),
    approve: true,
    run: () => ++paid,
  });
  const ask = { prompt: "Pay.", tools: [pay] };
  const graph = new StateGraph({ text: z.string() }, { name: "clerk" })
    .addNode("loop", async (_, effects) => ({
      text: (await llm.run("clerk", ask, { effects })).text,
    }))
    .addEdge(START, "loop")
    .addEdge("loop", END)
    .compile();
  await hostGraph(mesh, graph);
  const outside = () => llm.run("clerk", ask, { onApproval: mesh.questions.approver() });
  for (const [run, answer, total] of [
    [outside, true, 1],
    [outside, false, 1],
    [() => remoteGraph(mesh, graph).invoke({}), true, 2],
  ] as const) {
    server.next({ kind: "reply", toolCalls: [{ name: "pay", input: {} }] });
    const running = run();
    const { id, kind, expiresAt } = await nextQuestion(mesh);
    expect(expiresAt).toBeUndefined();
    await mesh.questions.answer(id, answer);
    await running;
    await expect.poll(() => [kind, paid]).toEqual(["tool", total]);
  }
  server.next({ kind: "reply", toolCalls: [{ name: "pay", input: {} }] });
  await llm.run("clerk", ask, { onApproval: mesh.questions.approver({ expires: "100ms" }) });
  expect(JSON.stringify(server.calls.at(-1))).toContain("No answer came in time.");
  expect(paid).toBe(2);
});

test("plexus inbox lists and answers", async () => {
  const { questions } = await meshes.join();
  const env = { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name };
  const { id } = await questions.post("Ship\u001B[2J it?", { schema });
  const { stdout } = await plexus(["inbox"], { env });
  expect(stdout).toContain(id);
  expect(stdout).not.toContain("\u001B");
  expect((await plexus(["inbox", "answer", id, "yes", "--by", "ada"], { env })).code).toBe(0);
  expect(await questions.wait(id)).toMatchObject({ answer: true, by: "ada" });
});

test("plexus inbox keeps a rule's other settings, and tells of what does not fit", async () => {
  const { questions } = await meshes.join();
  const env = { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name };
  const inbox = async (line: string) =>
    (await plexus(["inbox", ...line.split(" ")], { env })).stderr;
  const { id } = await questions.post("How many?", { schema: z.number(), from: "app" });
  const rule = { from: "app", expires: 1, otherwise: false };
  await questions.setRule(rule);
  const [typo, unfit, long] = [
    await inbox("rule set app --otherwise flase"),
    await inbox("rule set app --remind 4h"),
    await inbox(`answer ${id} 9007199254740993`),
  ];
  await inbox(`delegate ${id} bob,eve`);
  expect(typo).toContain("yes, no or JSON");
  expect(unfit).toContain(`${id} will not expire`);
  expect(long).toContain("exact only up to");
  expect(await questions.rules()).toEqual([{ ...rule, remind: "4h" }]);
  expect((await questions.get(id)).to).toEqual(["bob", "eve"]);
});

test("under roles, a person needs the graph for its questions and the inbox for the others", async () => {
  const Vault = agent("vault", {
    protection: "confidential",
    capabilities: { open: { input: schema, output: schema } },
  });
  await using secured = await startSecured([
    role("host", {
      hosts: [refund, Vault],
      operates: ["questions"],
      models: true,
      writes: [MODEL_CALLS],
    }),
    role("lead", { runs: [refund], operates: ["questions"], reads: [MODEL_CALLS] }),
    role("clerk", { runs: [refund], models: true }),
  ]);
  const [host, ada, bob] = [
    await secured.join("host", "host"),
    await secured.join("ada", "lead"),
    await secured.join("bob", "clerk"),
  ];
  await hostGraph(host, refund);
  const asking = host.questions.ask("Open the vault?");
  const posted = await nextQuestion(ada);
  const { id } = await askRefund(ada, "t");
  expect(await bob.questions.list()).toMatchObject({
    questions: [{ id }],
    unread: [expect.any(String)],
  });
  await expect(bob.questions.claim(id)).rejects.toMatchObject(
    error("UNAUTHORIZED", 'operates: ["questions"]'),
  );
  expect((await bob.questions.answer(id, false)).by).toBe("bob");
  await ada.questions.answer(posted.id, true);
  expect((await asking).by).toBe("ada");

  const groups = { default: { deployments: [deployment(await models.server())] } };
  for (const fleet of [host, bob]) {
    await using llm = await models.open({ fleet, groups, log: silent, calls: { content: true } });
    await llm.generate(fleet.principal!.name, "Hello"); // also where the log is refused
  }
  expect(await readModelCalls(ada)).toMatchObject([{ agent: "host", prompt: [{ text: "Hello" }] }]);
});

test("questions and answers outlive the program that asks, and the broker", async () => {
  const first = await meshes.join();
  const { id } = await first.questions.post("Go?", { key: "k", schema });
  await first.close();
  const second = await meshes.join();
  await expect(second.questions.post("Stop?", { key: "k" })).rejects.toMatchObject(
    error("CONFLICT"),
  );
  const waiting = second.questions.wait(id);
  await meshes.broker.kill();
  await meshes.broker.restart();
  const third = await meshes.join({ name: "ada" });
  await third.questions.answer(id, true);
  expect(await waiting).toMatchObject({ answer: true, by: "ada" });
  expect(await third.questions.ask("Go?", { key: "k" })).toEqual(await waiting);
});
