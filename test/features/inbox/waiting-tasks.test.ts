import { setTimeout as sleep } from "node:timers/promises";
import { assistant } from "@plexus/assistant";
import { testChat } from "@plexus/assistant/testing";
import { MeshError, agent, role, topic } from "@plexus/core";
import { tool } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { silent, useMeshes } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";
import { nextQuestion } from "./support.ts";

const meshes = useMeshes();
const durable = { retry: { attempts: 1 } };
const refund = { input: z.void(), output: z.unknown(), durable };
const Clerk = agent("clerk", { capabilities: { refund } });
const CANCELED = /was withdrawn. The work that asked it was canceled/;

const ask = async (mesh: Mesh) => (await mesh.questions.ask("Refund?", { key: "k" })).answer;
const host = (mesh: Mesh) => mesh.host(Clerk, { refund: () => ask(mesh) }, { drainTimeout: 1 });
const stateOf = async (mesh: Mesh, id: string) => (await mesh.questions.get(id)).state;

async function waitingTask(mesh: Mesh) {
  const task = await mesh.submit(Clerk, "refund", undefined);
  await expect.poll(() => task.status()).toMatchObject({ waitsFor: { code: "INPUT_REQUIRED" } });
  return task;
}

test("a shared question closes when its last task is canceled, also without a host", async () => {
  const mesh = await meshes.join();
  const hosted = await host(mesh);
  const [first, second] = [await waitingTask(mesh), await waitingTask(mesh)];
  const { id } = await nextQuestion(mesh);
  await hosted.drain();
  await first.cancel();
  expect(await stateOf(mesh, id)).toBe("open");
  await second.cancel();
  expect(await stateOf(mesh, id)).toBe("withdrawn");
  await expect(mesh.questions.answer(id, true)).rejects.toThrow(CANCELED);
});

test("a question that was also posted outlives its task", async () => {
  const mesh = await meshes.join();
  await host(mesh);
  const task = await waitingTask(mesh);
  const { id } = await mesh.questions.post("Refund?", { key: "k" });
  await task.cancel();
  expect(await mesh.questions.answer(id, true)).toMatchObject({ state: "answered" });
});

test("a dead letter's question closes, and its retry asks again", async () => {
  const mesh = await meshes.join();
  let other = Promise.withResolvers<never>();
  await mesh.host(Clerk, { refund: () => Promise.race([ask(mesh), other.promise]) });
  const task = await waitingTask(mesh);
  const { id } = await nextQuestion(mesh);
  other.reject(new MeshError("AGENT_FAILED", "Synthetic.", { retryable: false }));
  await expect(task.result()).rejects.toThrow("Synthetic.");
  await expect.poll(() => stateOf(mesh, id)).toBe("withdrawn");
  other = Promise.withResolvers();
  const retried = await mesh.tasks.deadLetters.retry(task.id);
  await mesh.questions.answer((await nextQuestion(mesh)).id, "yes");
  expect(await retried.result()).toBe("yes");
});

test("the retry of a listener's dead letter reopens its question without a key", async () => {
  const mesh = await meshes.join();
  const Claims = topic("claims", { schema: z.number(), durable: true });
  let other = Promise.withResolvers<never>();
  await mesh.host(agent("desk", { capabilities: { check: { on: Claims, durable } } }), {
    check: async () => void (await Promise.race([mesh.questions.ask("Refund?"), other.promise])),
  });
  await mesh.publish(Claims, 1);
  const { id, task } = await nextQuestion(mesh);
  other.reject(new MeshError("AGENT_FAILED", "Synthetic.", { retryable: false }));
  await expect(mesh.tasks.get(task!).result()).rejects.toThrow("Synthetic.");
  await expect.poll(() => stateOf(mesh, id)).toBe("withdrawn");
  other = Promise.withResolvers();
  const retried = await mesh.tasks.deadLetters.retry(task!);
  await expect.poll(() => stateOf(mesh, id)).toBe("open");
  await mesh.questions.answer(id, true);
  await retried.result();
});

test("a withdrawn question does not reopen with other words", async () => {
  const mesh = await meshes.join();
  await host(mesh);
  await (await waitingTask(mesh)).cancel();
  const other = mesh.questions.post("Refund twice?", { key: "k" });
  await expect(other).rejects.toMatchObject({ code: "CONFLICT" });
});

test("work that ends before its ask logs the cure", async () => {
  const warn = vi.fn<typeof silent.warn>();
  const log = { ...silent, warn, child: () => log };
  const mesh = await meshes.join({ log });
  await mesh.host(Clerk, { refund: () => void ask(mesh) });
  await mesh.submit(Clerk, "refund", undefined);
  await expect.poll(() => warn.mock.calls.map(([, text]) => text).join()).toMatch(/post.*wait/);
});

test("a task that succeeds keeps its open question, but not that of a failed attempt", async () => {
  const mesh = await meshes.join();
  const retry = { attempts: 2, first: 1, max: 1 };
  const Hasty = agent("hasty", { capabilities: { refund: { ...refund, durable: { retry } } } });
  const outcomes: Promise<unknown>[] = [];
  const ids: string[] = [];
  await mesh.host(Hasty, {
    async refund(_, { attempt }) {
      const from = `attempt-${attempt}`;
      outcomes.push(mesh.questions.ask("Refund?", { from }).catch((error: unknown) => error));
      const posted = async () => (await mesh.questions.list({ from })).questions[0]?.id;
      ids.push(await vi.waitUntil(posted, 15_000));
      if (attempt === 1) throw new Error("Synthetic.");
    },
  });
  await (await mesh.submit(Hasty, "refund", undefined)).result();
  await mesh.questions.answer(ids[1]!, "yes");
  await expect(mesh.questions.answer(ids[0]!, "yes")).rejects.toThrow("was withdrawn");
  expect(await Promise.all(outcomes)).toMatchObject([{ code: "CANCELED" }, { answer: "yes" }]);
});

test("a wait for a posted question outlives its turn", async () => {
  const mesh = await meshes.join();
  const { id } = await mesh.questions.post("Refund?");
  let outcome: Promise<unknown> | undefined;
  const run = () => void (outcome = mesh.questions.wait(id).catch((error: unknown) => error));
  const tools = [tool("refer", { description: "Asks the staff.", input: z.object({}), run })];
  const script = [{ toolCalls: [{ name: "refer", input: {} }] }, "Asked."];
  await using chat = await testChat(assistant("shop", { tools }), { mesh, script });
  await chat.send("Refund me.");
  await mesh.questions.answer(id, "yes");
  expect(await outcome).toMatchObject({ answer: "yes" });
});

test("a timeout continues after the answer, and a deadline does not pause", async () => {
  const mesh = await meshes.join();
  const Timed = agent("timed", { capabilities: { refund: { ...refund, timeout: "2s" } } });
  const left: unknown[] = [];
  await mesh.host(Timed, {
    async refund(_, context) {
      await mesh.questions.ask("Refund?");
      left.push(context.timeLeftMs);
      await sleep(60_000, undefined, { signal: context.signal });
    },
  });
  const hanging = await mesh.submit(Timed, "refund", undefined);
  const { id } = await nextQuestion(mesh);
  const late = await mesh.submit(Timed, "refund", undefined, { deadline: "3s" });
  await expect(late.result()).rejects.toThrow("did not end in time");
  await expect.poll(() => mesh.questions.list()).toMatchObject({ questions: [{ id }] });
  await mesh.questions.answer(id, true);
  await expect(hanging.result()).rejects.toThrow("did not end in time");
  expect(left).toEqual([expect.toSatisfy((ms: number) => ms > 0 && ms < 2_000)]);
});

test("a late answer is refused although the canceler has no right to the inbox", async () => {
  await using secured = await startSecured([
    role("host", { hosts: [Clerk], operates: ["questions"] }),
    role("shop", { submits: [Clerk] }),
    role("staff", { operates: ["questions"] }),
  ]);
  const join = (name: string) => secured.join(name, name);
  const [worker, shop, staff] = [await join("host"), await join("shop"), await join("staff")];
  const hosted = await host(worker);
  const task = await waitingTask(shop);
  const { id } = await nextQuestion(staff);
  await hosted.drain();
  await task.cancel();
  await expect(secured.admin.questions.answer(id, true)).rejects.toThrow(CANCELED);

  await host(worker);
  await (await waitingTask(shop)).cancel();
  await expect.poll(() => stateOf(staff, id)).toBe("withdrawn");

  const wanted = await waitingTask(shop);
  await staff.questions.answer(id, "yes");
  expect(await wanted.result()).toBe("yes");
});

test("a key's next task asks again, although its predecessor's answer is still kept", async () => {
  const mesh = await meshes.join({ tasks: { results: "1s" } });
  const pay = { input: z.void(), output: z.unknown(), durable: true } as const;
  const Payroll = agent("payroll", { capabilities: { pay } });
  await mesh.host(Payroll, {
    pay: async (_, { id }) => (await mesh.questions.ask("Pay?", { key: `${id}:pay` })).answer,
  });
  const open = async () => (await mesh.questions.list()).questions;
  for (const answer of [true, false]) {
    const task = await mesh.submit(Payroll, "pay", undefined, { key: "wages" });
    await expect.poll(open).toHaveLength(1);
    await mesh.questions.answer((await open())[0]!.id, answer);
    expect(await task.result()).toBe(answer);
    await expect.poll(() => task.status().catch(() => "gone")).toBe("gone");
  }
});
