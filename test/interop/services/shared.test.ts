import { agent, role, topic } from "@plexus/core";
import { breaker, closeBreaker, openModels, readHealth, tool } from "@plexus/llm";
import { connect, type Mesh } from "@plexus/mesh";
import { startBroker, startModelServer } from "@plexus/testing";
import { expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { metric, silent, upTo, useMeshes } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";
import { startApi, type callerOf } from "./stand-in.ts";

const meshes = useMeshes();
const Jobs = topic("jobs.{id}", { schema: z.object({ id: z.string() }), durable: true });
const Worker = agent("worker", { capabilities: { work: { on: Jobs } } });
const HOURLY = { requests: 1, per: "1h" } as const;

type Options = NonNullable<Parameters<typeof breaker<[string, AbortSignal?], string>>[1]>;

function crm(api: { call: ReturnType<typeof callerOf> }, fleet: Mesh, options: Options = {}) {
  const shared = breaker(api.call, { fleet, name: "crm", ...options });
  onTestFinished(() => shared[Symbol.dispose]());
  return shared;
}

const codeOf = (call: Promise<unknown>) =>
  call.then(
    () => "ok",
    (error: Error & { code?: string }) => error.code ?? "failed",
  );

test("failures in one process open the breaker in all, and the fleet makes one trial", async () => {
  using api = await startApi();
  const fleet = await Promise.all(upTo(3).map(() => meshes.join()));
  const all = fleet.map((mesh) => crm(api, mesh, { minimumCalls: 2, reset: "2s" }));
  api.answer = () => 504;
  for (const path of ["a", "b"]) await codeOf(all[0]!(path));
  await expect.poll(() => all.map(({ state }) => state)).toEqual(["open", "open", "open"]);
  expect(await readHealth(fleet[1]!)).toEqual([{ model: "crm", key: "service", breaker: "open" }]);
  expect(await metric(fleet[2]!, "plexus_breaker_state", { model: "crm" })).toBe(2);
  await expect.poll(() => all.every(({ state }) => state === "half-open")).toBe(true);
  const codes = await Promise.all([...all, ...all].map((one) => codeOf(one("trial"))));
  expect(codes.toSorted()).toEqual([...Array<string>(5).fill("BREAKER_OPEN"), "failed"]);
  expect(api.requests).toHaveLength(3);

  api.answer = () => 200;
  await expect.poll(async () => (await readHealth(fleet[1]!))[0]!.breaker).toBe("open");
  await closeBreaker(fleet[1]!, { model: "crm", key: "service" });
  await expect.poll(() => all.map(({ state }) => state)).toEqual(["closed", "closed", "closed"]);
});

test.each([404, 409, 422, 429])("answers with %d open no shared breaker", async (status) => {
  using api = await startApi();
  const call = crm(api, await meshes.join(), { minimumCalls: 1 });
  api.answer = () => status;
  await expect(call("a")).rejects.toThrow("words");
  expect(call.state).toBe("closed");
});

test.each([
  ["with a limit", { limit: { requests: 100, per: "1s" } }],
  ["without one", {}],
] as const)("one 429 pauses all processes, also a new one, %s", async (_, options) => {
  using api = await startApi();
  const [one, other] = [crm(api, await meshes.join(), options), await meshes.join()];
  api.answer = () => [429, 600];
  await codeOf(one("a"));
  await expect.poll(() => readHealth(other)).toMatchObject([{ coolingMs: 600_000 }]);
  await expect(crm(api, other, options)("b")).rejects.toMatchObject({
    code: "RATE_LIMITED",
    message: "crm is not called yet: it has asked for a pause.",
    details: { retryAfterMs: expect.toSatisfy((ms: number) => ms > 590_000) as number },
  });
  expect(api.requests).toHaveLength(1);
});

test("a 429 that the function returns pauses too, and then calls resume one by one", async () => {
  const sentMs: number[] = [];
  const refusal = new Response(null, { status: 429, headers: { "retry-after": "1" } });
  const send = () => (sentMs.push(performance.now()) === 1 ? refusal : new Response());
  using call = breaker(send, { fleet: await meshes.join(), name: "crm" });
  expect(await call()).toBe(refusal);
  await Promise.all(upTo(8).map(() => call()));
  const afterMs = sentMs.map((ms) => ms - sentMs[0]!);
  for (const [index, leastMs] of [0, 1_000, 1_500, 2_000, 2_000, 2_500].entries())
    expect(afterMs[index]).toBeGreaterThanOrEqual(leastMs);
});

test("processes that disagree keep to the lowest limit, and warn", async () => {
  using api = await startApi();
  const warnings: string[] = [];
  const log = { ...silent, warn: (_: object, text: string) => void warnings.push(text) };
  await crm(api, await meshes.join(), { limit: HOURLY })("a");
  for (const options of [{ limit: { requests: 9, per: "1s" } } as const, {}]) {
    const call = crm(api, await meshes.join({ log }), options);
    await expect(call("b")).rejects.toThrow("its limit is 1 request in 3600 s");
  }
  expect(warnings).toEqual([
    expect.stringContaining("states 9 requests in 1 s for crm, and another 1 request in 3600 s"),
    expect.stringContaining("states no limit for crm"),
  ]);
});

test("a limit ends with the breaker that has stated it", async () => {
  using api = await startApi();
  const low = crm(api, await meshes.join(), { limit: HOURLY });
  const high = crm(api, await meshes.join(), { limit: { requests: 100, per: "1s" } });
  await low("a");
  await expect.poll(() => codeOf(high("b"))).toBe("RATE_LIMITED");
  low[Symbol.dispose]();
  await expect.poll(() => codeOf(high("c"))).toBe("ok");
});

test("work that waits long holds no slot, uses no attempt, and names the service", async () => {
  using api = await startApi();
  const mesh = await meshes.join();
  const call = crm(api, mesh, { limit: HOURLY });
  const attempts: number[] = [];
  await mesh.host(
    Worker,
    { work: ({ id }, { attempt }) => (attempts.push(attempt), call(id)) },
    { concurrency: 1 },
  );
  for (const id of ["a", "b", "c"]) await mesh.publish(Jobs, { id });
  const reason = { message: "crm is not called yet: its limit is 1 request in 3600 s." };
  await expect
    .poll(() => mesh.topics.stuck(Jobs, "worker.work"))
    .toMatchObject(upTo(2).map(() => ({ state: "postponed", reason })));
  expect([attempts, api.requests.length]).toEqual([[1, 1, 1], 1]);
});

test("an attempt with many calls makes each once, and its timeout stands still meanwhile", async () => {
  using api = await startApi();
  const mesh = await meshes.join();
  const call = crm(api, mesh, { limit: { requests: 10, per: "1s" } });
  const durable = { retry: { attempts: 1 } };
  const shape = { input: z.null(), output: z.unknown(), timeout: "3s", durable } as const;
  const Batch = agent("batch", { capabilities: { all: shape } });
  await mesh.host(Batch, { all: () => Promise.all(upTo(45).map((id) => call(String(id)))) });
  await (await mesh.submit(Batch, "all", null)).result();
  expect(api.requests).toHaveLength(45);
});

test.each([504, "silence"] as const)(
  "a waiting tool whose first answer is %s waits, and its model reads a 404",
  async (first) => {
    using api = await startApi();
    await using model = await startModelServer();
    const mesh = await meshes.join();
    await using llm = await openModels({ fleet: mesh, model: { model: "m", baseUrl: model.url } });
    model.always(({ messages }) => {
      const { role: from, text } = messages.at(-1)!;
      return { kind: "reply", ...(from === "tool" ? { text } : { toolCalls: [find(text)] }) };
    });
    const call = crm(api, mesh);
    const input = z.object({ id: z.string() });
    const spec = { description: "Finds", input, wait: "1d", timeout: "2s" } as const;
    const tools = [tool("find", { ...spec, run: ({ id }, { signal }) => call(id, signal) })];
    const replies: string[] = [];
    await mesh.host(Worker, {
      async work({ id }, context) {
        const options = { effects: context, key: ["ask"] } as const;
        replies.push((await llm.run("a", { prompt: id, tools }, options)).text);
      },
    });
    api.answer = () => first;
    await mesh.publish(Jobs, { id: "a" });
    await expect
      .poll(() => mesh.topics.stuck(Jobs, "worker.work"), { timeout: 30_000 })
      .toMatchObject([{ reason: { message: expect.stringContaining("crm") as string } }]);
    api.answer = () => 404;
    await expect
      .poll(() => replies, { timeout: 30_000 })
      .toEqual([expect.stringContaining("words")]);
    expect(api.requests.at(-1)!.status).toBe(404);
  },
);

function find(id: string) {
  return { name: "find", input: { id } };
}

test("without the broker, each process keeps to its share of the limit", async () => {
  using api = await startApi();
  await using broker = await startBroker();
  const join = () => connect({ servers: broker.url, http: false, log: silent });
  await using one = await join();
  await using other = await join();
  const limit = { requests: 10, per: "1s" } as const;
  const [call, second] = [crm(api, one, { limit }), crm(api, other, { limit })];
  await second("a");
  await call("b");
  await broker.stop();
  await expect.poll(() => one.connected).toBe(false);
  const beganMs = performance.now();
  await Promise.all(upTo(6).map(() => call("c")));
  expect(performance.now() - beganMs).toBeGreaterThanOrEqual(990);

  await broker.restart();
  api.answer = () => [429, 600];
  await expect.poll(() => one.connected && other.connected, { timeout: 30_000 }).toBe(true);
  await codeOf(call("d"));
  await expect.poll(() => readHealth(other)).toMatchObject([{ coolingMs: 600_000 }]);
  await expect.poll(() => codeOf(second("e"))).toBe("RATE_LIMITED");
});

test("in a secured mesh, the refusal names the line that the role needs", async () => {
  using api = await startApi();
  const roles = [role("bare", {}), role("sharing", { models: true })];
  await using secured = await startSecured(roles, { log: silent });
  const limit = { requests: 10, per: "1s" } as const;
  await expect(crm(api, await secured.join("a", "bare"), { limit })("a")).rejects.toMatchObject({
    code: "UNAUTHORIZED",
    message: expect.stringContaining("models: true") as string,
  });
  expect(await crm(api, await secured.join("b", "sharing"), { limit })("b")).toBe("words");
  expect(api.requests).toHaveLength(1);
});

test("tasks that may not be postponed wait in place for a place that is near", async () => {
  using api = await startApi();
  const mesh = await meshes.join();
  const call = crm(api, mesh, { limit: { requests: 5, per: "1s" } });
  const durable = { retry: { attempts: 1, wait: 0 } };
  const Hasty = agent("hasty", {
    capabilities: { work: { input: z.number(), output: z.string(), durable } },
  });
  await mesh.host(Hasty, { work: (n) => call(String(n)) });
  const tasks = await Promise.all(upTo(12).map((n) => mesh.submit(Hasty, "work", n)));
  const codes = await Promise.all(tasks.map((task) => codeOf(task.result())));
  expect(new Set(codes)).toEqual(new Set(["ok"]));
});
