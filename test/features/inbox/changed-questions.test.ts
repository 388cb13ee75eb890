import { agent, topic } from "@plexus/core";
import type { AskOptions, Mesh, TaskContext } from "@plexus/mesh";
import { expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { waitingLimit } from "../../../packages/mesh/src/durable/tasks/workers/waiting-tasks.ts";
import { fired, metric, useMeshes } from "../../support/mesh.ts";

const meshes = useMeshes();
const Claims = topic("claims.{id}", { schema: z.object({ id: z.string() }), durable: true });
const Desk = agent("desk", {
  capabilities: {
    check: { on: Claims },
    review: { input: z.void(), output: z.unknown(), durable: true },
  },
});
const patiently = { timeout: 20_000 };
type Handler = (mesh: Mesh, context: TaskContext) => Promise<unknown>;

/** A mesh whose one host can be replaced by other code. `ended` has what the handlers have returned. */
async function stage() {
  const mesh = await meshes.join();
  const ended: unknown[] = [];
  let hosted: { drain(): Promise<unknown> } | undefined;
  const open = async () => (await mesh.questions.list()).questions;
  return {
    mesh,
    ended,
    open,
    deploy: async (handler: Handler, taskConcurrency = 8) => {
      await hosted?.drain();
      const run = async (_: unknown, context: TaskContext) =>
        void ended.push(await handler(mesh, context));
      hosted = await mesh.host(
        Desk,
        { check: run, review: run },
        { drainTimeout: 1, taskConcurrency },
      );
    },
    /** Waits until the inbox has only this question. */
    shown: (question: object) =>
      vi.waitFor(async () => {
        const all = await open();
        expect(all).toMatchObject([question]);
        return all[0]!;
      }, patiently),
    letters: () => mesh.tasks.deadLetters.list(),
  };
}

const asking =
  (text: string, options?: AskOptions): Handler =>
  async (mesh, { id }) =>
    (await mesh.questions.ask(text, { key: id, ...options })).answer;

/** Stays open after its answer, like a handler that has more to wait for. */
const thenWaiting =
  (handler: Handler, seen: unknown[]): Handler =>
  async (mesh, context) => {
    seen.push(await handler(mesh, context));
    throw await fired(context.signal);
  };

test("an answered question is asked again in other words, and its effect does not repeat", async () => {
  const { mesh, deploy, shown, ended } = await stage();
  let paid = 0;
  const paying =
    (text: string): Handler =>
    async (own, context) =>
      (await asking(text)(own, context)) && context.effect(["pay"], () => ++paid);
  const seen: unknown[] = [];
  await deploy(thenWaiting(paying("Pay $5?"), seen));
  await mesh.publish(Claims, { id: "a" });
  await mesh.questions.answer((await shown({ text: "Pay $5?" })).id, true);
  await expect.poll(() => seen, patiently).toEqual([1]);
  await deploy(paying("Pay $50?"));
  const { id } = await shown({ text: "Pay $50?", problem: expect.stringMatching(/has changed/) });
  await mesh.questions.answer(id, true);
  await expect.poll(() => ended, patiently).toEqual([1]);
});

test("a handler that waits at the broker asks again when its old question is answered", async () => {
  const { handlers } = waitingLimit;
  onTestFinished(() => void (waitingLimit.handlers = handlers));
  waitingLimit.handlers = 1;
  const { mesh, deploy, open, ended } = await stage();
  const texts = async () => (await open()).map(({ text }) => text).toSorted();
  let interrupted = 0;
  await deploy((own, context) => asking("Pay $5?")(own, context).finally(() => interrupted++), 1);
  for (const id of ["a", "b"]) await mesh.publish(Claims, { id });
  await expect.poll(() => interrupted, patiently).toBe(1);
  // A drain before the postponement is stored would run that task again too.
  await expect.poll(() => metric(mesh, "plexus_tasks_running"), patiently).toBe(1);
  await deploy(asking("Pay $50?"));
  await expect.poll(texts, patiently).toEqual(["Pay $50?", "Pay $5?"]);
  await mesh.questions.answer((await open()).find(({ text }) => text === "Pay $5?")!.id, true);
  await expect.poll(texts, patiently).toEqual(["Pay $50?", "Pay $50?"]);
  for (const { id } of await open()) await mesh.questions.answer(id, false);
  await expect.poll(() => ended, patiently).toEqual([false, false]);
});

test("after a rollback, an old yes does not outweigh a later no", async () => {
  const { mesh, deploy, shown, ended } = await stage();
  const seen: unknown[] = [];
  for (const [text, answer] of [
    ["Pay?", true],
    ["Pay a stranger?", false],
  ] as const) {
    await deploy(thenWaiting(asking(text), seen));
    if (answer) await mesh.publish(Claims, { id: "a" });
    await mesh.questions.answer((await shown({ text })).id, answer);
    await expect.poll(() => seen, patiently).toContain(answer);
  }
  await deploy(asking("Pay?"));
  await shown({ text: "Pay?" });
  expect(ended).toEqual([]);
});

test("a task changes its question, and the old id takes no answer", async () => {
  const { mesh, deploy, shown, ended } = await stage();
  await deploy(asking("Pay?", { to: "clerk" }));
  await mesh.submit(Desk, "review", undefined);
  const { id } = await shown({ to: ["clerk"] });
  await deploy(asking("Pay?", { to: "manager" }));
  const changed = await shown({ to: ["manager"] });
  const late = mesh.questions.answer(id, true, { by: "clerk" });
  await expect(late).rejects.toThrow(/changed question/);
  await mesh.questions.answer(changed.id, false, { by: "manager" });
  await expect.poll(() => ended, patiently).toEqual([false]);
});

test("neither other work nor the same execution may use a key for other words", async () => {
  const { mesh, deploy, shown } = await stage();
  await deploy((own, { id }) => own.questions.ask(`Pay ${id}?`, { key: "shared" }));
  const first = await mesh.submit(Desk, "review", undefined);
  await shown({ task: first.id });
  const second = await mesh.submit(Desk, "review", undefined);
  await expect(second.result()).rejects.toMatchObject({ code: "CONFLICT" });
  await shown({ task: first.id });
  await first.cancel();
  await deploy(async (own, { id }) => {
    for (const item of ["pen", "ink"]) await own.questions.post(`Buy ${item}?`, { key: id });
  });
  const third = await mesh.submit(Desk, "review", undefined);
  await expect(third.result()).rejects.toMatchObject({ code: "CONFLICT" });
});

test("a question that changes in each execution fails after three answers, until it is mended", async () => {
  const { mesh, deploy, shown, ended, letters } = await stage();
  const seen: unknown[] = [];
  for (const minute of [1, 2, 3]) {
    await deploy(thenWaiting(asking(`Pay at 9:0${minute}?`), seen));
    if (minute === 1) await mesh.publish(Claims, { id: "a" });
    await mesh.questions.answer((await shown({ text: `Pay at 9:0${minute}?` })).id, true);
    await expect.poll(() => seen, patiently).toHaveLength(minute);
  }
  await deploy(asking("Pay at 9:04?"));
  await expect.poll(letters, patiently).toMatchObject([{ reason: "INVALID_CONTRACT" }]);
  await deploy(asking("Pay?"));
  await mesh.tasks.deadLetters.retry((await letters())[0]!.id);
  await mesh.questions.answer((await shown({ text: "Pay?" })).id, "yes");
  await expect.poll(() => ended, patiently).toEqual(["yes"]);
});

test("work that moves between live hosts of two wordings has one question at a time", async () => {
  const { mesh, shown, ended } = await stage();
  const host = async (text: string) => {
    const own = await meshes.join();
    const run = async (_: unknown, context: TaskContext) =>
      void ended.push([text, await asking(text)(own, context)]);
    return own.host(Desk, { check: run, review: run });
  };
  const old = await host("Pay $5?");
  await mesh.publish(Claims, { id: "a" });
  const first = await shown({ text: "Pay $5?" });
  const next = await host("Pay $50?");
  await shown({ id: first.id });
  await old.drain();
  const second = await shown({ text: "Pay $50?" });
  await expect(mesh.questions.answer(first.id, true)).rejects.toThrow(/changed question/);
  await host("Pay $5?");
  await next.drain();
  await shown({ id: first.id });
  await expect(mesh.questions.answer(second.id, true)).rejects.toThrow(/changed question/);
  await mesh.questions.answer(first.id, false);
  await expect.poll(() => ended, patiently).toEqual([["Pay $5?", false]]);
});
