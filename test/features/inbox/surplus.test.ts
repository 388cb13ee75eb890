import { agent, role, topic } from "@plexus/core";
import { tool } from "@plexus/llm";
import type { Mesh, TaskStatus } from "@plexus/mesh";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { sessionOf } from "../../../packages/mesh/src/session-of.ts";
import { metric, silent, upTo, useMeshes } from "../../support/mesh.ts";
import { deployment, useModels } from "../../support/models.ts";
import { startSecured } from "../../support/secured.ts";
import { sized } from "../../support/size.ts";
import { lowerWaitingLimit } from "../../support/waiting-limit.ts";

const meshes = useMeshes();
const models = useModels();
const HELD = sized(8, 1_000);
lowerWaitingLimit(HELD);
const hosting = { drainTimeout: 1, taskConcurrency: 8 };
const patiently = { timeout: 100_000, interval: 100 };

const Orders = topic("orders.{shop}", {
  schema: z.object({ shop: z.string(), note: z.string().optional() }),
  durable: true,
});
const Notices = topic("notices", { schema: z.string() });
const Buyer = agent("buyer", { capabilities: { order: { on: Orders } } });
const Bank = agent("bank", { capabilities: { hold: { input: z.void(), output: z.void() } } });

/** True if a task waits for its answer at the broker, and not on a host. */
const isParked = ({ state, dueAt }: TaskStatus) =>
  state === "input_required" && dueAt !== undefined;
const taskOf = (mesh: Mesh, id: string | undefined) => mesh.tasks.get(id!).status();

test("surplus handlers wait at the broker, and lose nothing there", async () => {
  const warnings: string[] = [];
  const log = { ...silent, warn: (_: unknown, text?: string) => void warnings.push(text!) };
  await using secured = await startSecured([
    role("host", {
      hosts: [Buyer, Bank],
      calls: [Bank],
      publishes: [Orders, Notices],
      operates: ["questions"],
    }),
    role("staff", { operates: ["questions"] }), // may not wake a task
  ]);
  const { admin } = secured;
  const mesh = await secured.join("host", "host", { log });
  const staff = await secured.join("staff", "staff");
  const server = await models.server();
  const llm = await models.open({ groups: { default: { deployments: [deployment(server)] } } });
  const tasks = new Map<string, string>();
  const starts: string[] = [];
  const steps: string[] = [];
  const pay = tool("pay", {
    description: "Pays",
    input: z.object({}),
    approve: true,
    run: () => steps.push("tool pays"),
  });
  const ask = (shop: string, more?: object) =>
    mesh.questions.ask(`Order at ${shop}?`, { key: shop, from: shop, ...more });
  const answer = async (from: string, given: unknown = true) => {
    const [question] = (await staff.questions.list({ from })).questions;
    await staff.questions.answer(question!.id, given);
  };
  await mesh.host(Bank, { hold: () => void steps.push("hold") });
  const host = () =>
    mesh.host(
      Buyer,
      {
        async order({ shop, note }, context) {
          if (note) return void steps.push(`${shop} ${note}`);
          starts.push(shop);
          tasks.set(shop, context.id);
          if (shop.startsWith("held")) return void (await ask(shop));
          const done = ({ answer: given }: { answer: unknown }) =>
            void steps.push(`${shop} ${String(given)} in attempt ${context.attempt}`);
          if (shop === "caller") await mesh.get(Bank).hold();
          if (shop === "herald") await mesh.publish(Notices, shop);
          if (shop === "plain") await context.effect(["quote"], () => steps.push("quote"));
          if (shop === "timer") return done(await ask(shop, { signal: AbortSignal.timeout(1e6) }));
          if (shop === "inside") return done(await context.effect(["ask"], () => ask(shop)));
          if (shop === "twice") await ask("first");
          if (shop === "posted") {
            const { id } = await mesh.questions.post("Go?", { key: shop, from: shop });
            return done(await mesh.questions.wait(id, { signal: context.signal }));
          }
          if (shop === "loop") {
            const onApproval = mesh.questions.approver({ from: shop });
            const request = { prompt: "Pay.", tools: [pay] };
            await llm.run("buyer", request, { effects: context, key: ["loop"], onApproval });
            return done({ answer: "ends" });
          }
          try {
            return done(await ask(shop));
          } catch (error) {
            const refusal = { shop: "office", note: `hears of ${shop}` };
            await mesh.publish(Orders, refusal, { id: context.id });
            throw error;
          }
        },
      },
      hosting,
    );
  const hosted = await host();
  await Promise.all(upTo(HELD).map((n) => admin.publish(Orders, { shop: `held${n}` })));
  const open = async () => (await staff.questions.list({ limit: 2 * HELD })).questions.length;
  await expect.poll(open, { ...patiently, interval: 500 }).toBe(HELD);

  const leaving = [
    "plain",
    "twice",
    "posted",
    "loop",
    "inside",
    "expiring",
    "ruled",
    "stopped",
    "moved",
  ];
  server.next({ kind: "reply", toolCalls: [{ name: "pay", input: {} }] });
  for (const shop of leaving) await admin.publish(Orders, { shop }, { id: shop });
  await admin.publish(Orders, { shop: "plain", note: "follows" });
  const isAtBroker = async (shop: string) =>
    tasks.has(shop) && isParked(await taskOf(admin, tasks.get(shop)));
  const atBroker = (shop: string) => vi.waitUntil(() => isAtBroker(shop), patiently);
  const step = (text: string) => vi.waitUntil(() => steps.includes(text), patiently);
  for (const shop of leaving) await atBroker(shop);
  await admin.publish(Orders, { shop: "other", note: "needs nobody" });
  await step("other needs nobody");
  expect(steps).toEqual(["quote", "other needs nobody"]);

  await answer("plain");
  await step("plain follows");
  expect(steps.slice(2)).toEqual(["plain true in attempt 1", "plain follows"]);
  await answer("first");
  await expect.poll(() => starts.filter((one) => one === "twice"), patiently).toHaveLength(2);
  await atBroker("twice");
  await Promise.all(["twice", "posted", "loop", "inside"].map((shop) => answer(shop)));
  const [expiring] = (await staff.questions.list({ from: "expiring" })).questions;
  await staff.questions.expire(expiring!.id, { after: 200, otherwise: "late" });
  await staff.questions.setRule({ from: "ruled", expires: 1, otherwise: "ruled out" });
  const ends = [
    "twice true",
    "posted true",
    "loop ends",
    "inside true",
    "expiring late",
    "ruled ruled out",
  ];
  for (const end of ends) await step(`${end} in attempt 1`);
  expect(server.calls).toHaveLength(2);
  await admin.tasks.stopCascade(tasks.get("stopped")!);
  expect(await taskOf(admin, tasks.get("stopped"))).toMatchObject({ state: "canceled" });
  await expect.poll(open, patiently).toBe(HELD + 1);
  expect(starts).toHaveLength(HELD + leaving.length + ends.length + 2);

  // Another execution would repeat something of these, so as many others make way for them.
  const staying = ["caller", "herald", "timer"];
  for (const shop of staying) await admin.publish(Orders, { shop });
  const postponed = async () =>
    (await admin.tasks.list({ agent: "buyer", state: "input_required" })).filter(isParked).length;
  await expect.poll(postponed, { ...patiently, interval: 500 }).toBe(1 + staying.length);
  for (const shop of staying) await answer(shop);
  for (const shop of staying) await step(`${shop} true in attempt 1`);
  expect(starts.filter((shop) => staying.includes(shop))).toHaveLength(staying.length);
  expect(new Set(steps).size).toBe(steps.length);
  expect(steps.join()).not.toMatch(/office/);
  expect(await metric(mesh, "plexus_repeats_total")).toBe(0);
  expect(await metric(mesh, "plexus_task_retries_total")).toBe(0);
  expect(warnings).toEqual([]);

  // The next dispatcher finds a task whose answer has come while there was no host.
  await hosted.drain();
  await answer("moved");
  await host();
  await step("moved true in attempt 1");
}, 300_000);

test("a task at the broker is due when the time of its budget is over", async () => {
  const mesh = await meshes.join();
  const tasks = new Map<string, string>();
  const order = async ({ shop }: { shop: string }, { id }: { id: string }) => {
    tasks.set(shop, id);
    await mesh.questions.ask("Order?", { key: shop });
  };
  await mesh.host(Buyer, { order }, hosting);
  await Promise.all(upTo(HELD).map((n) => mesh.publish(Orders, { shop: `held${n}` })));
  await vi.waitUntil(() => tasks.size === HELD, patiently);
  await mesh.publish(Orders, { shop: "hurried" }, { budget: { time: "10m" } });
  const endsAt = Date.now() + 600_000;
  await vi.waitUntil(() => tasks.has("hurried"), patiently);
  const status = () => taskOf(mesh, tasks.get("hurried"));
  await expect.poll(status, patiently).toSatisfy(isParked);
  expect(Math.abs((await status()).dueAt! - endsAt)).toBeLessThan(60_000);
});

test("a task at the broker asks for a host, and a sweep finds it if a notification is lost", async () => {
  const mesh = await meshes.join();
  const tasks = new Map<string, string>();
  const order = async ({ shop }: { shop: string }, { id }: { id: string }) => {
    tasks.set(shop, id);
    await mesh.questions.ask("Order?", { key: shop, from: shop });
  };
  const hosted = await mesh.host(Buyer, { order }, hosting);
  await Promise.all(upTo(HELD).map((n) => mesh.publish(Orders, { shop: `held${n}` })));
  const open = async () => (await mesh.questions.list({ limit: 2 * HELD })).questions;
  await expect.poll(open, patiently).toHaveLength(HELD);
  await mesh.publish(Orders, { shop: "last" });
  const id = await vi.waitUntil(() => tasks.get("last"), patiently);
  await expect.poll(() => taskOf(mesh, id), patiently).toSatisfy(isParked);
  const [last, ...held] = await open();
  for (const question of held) await mesh.questions.answer(question.id, true);
  const lag = async () => (await mesh.topics.lag(Orders))[0];
  await expect.poll(lag, patiently).toMatchObject({ ackPending: 1 });
  await hosted.drain();
  expect(await lag()).toMatchObject({ runnable: 1, stalledMs: 0 });

  // This dispatcher has heard of an earlier retry of the task, but not that it has asked since.
  const watch = sessionOf(mesh).watchAnswers("buyer");
  watch.rests(id, 0);
  await mesh.questions.answer(last!.id, true);
  watch.listed(new Set([id]));
  await watch.tick();
  await expect.poll(() => taskOf(mesh, id)).toMatchObject({ state: "submitted" });
}, 300_000);

test("a host says why it takes no more events when its handlers cannot leave", async () => {
  const warnings: string[] = [];
  const log = { ...silent, warn: (_: unknown, text?: string) => void warnings.push(text!) };
  const mesh = await meshes.join({ log });
  const order = async ({ shop }: { shop: string }) => {
    await mesh.questions.ask("Order?", { key: shop, signal: new AbortController().signal });
  };
  await mesh.host(Buyer, { order }, hosting);
  await Promise.all(upTo(2 * HELD).map((n) => mesh.publish(Orders, { shop: `held${n}` })));
  await expect.poll(() => warnings, patiently).toEqual([expect.stringMatching(/takes no more/)]);
});
