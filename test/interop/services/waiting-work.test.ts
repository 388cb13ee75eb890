import { agent, entity } from "@plexus/core";
import { breaker, closeBreaker, readHealth } from "@plexus/llm";
import { expect, test } from "vitest";
import { z } from "zod";
import { metric, upTo, useMeshes } from "../../support/mesh.ts";

const meshes = useMeshes();
const Sync = agent("sync", {
  capabilities: { one: { input: z.number(), output: z.unknown(), durable: true } },
});
const refusal = (status: number, headers = {}) =>
  new Error("The shop has refused.", { cause: new Response(null, { status, headers }) });
const leftMs = (call: () => Promise<void>) =>
  call().then(
    () => 0,
    (error: { details: { retryAfterMs: number } }) => error.details.retryAfterMs,
  );
const aborted = (_options: { signal: AbortSignal }) => AbortSignal.abort().throwIfAborted();

test("a waiting task checks without its handler, and uses a limit that a deploy raises", async () => {
  const mesh = await meshes.join();
  const open = (per: "1h" | "10ms") =>
    breaker((n: number) => n, { fleet: mesh, name: "shop", limit: { requests: 1, per } });
  // No second place comes, so the deploy cannot cancel a call that waits for one.
  let shop = open("1h");
  const runs = new Map<number, number>();
  await mesh.host(Sync, { one: (n) => (runs.set(n, (runs.get(n) ?? 0) + 1), shop(n)) });
  const tasks = await Promise.all(upTo(30).map((n) => mesh.submit(Sync, "one", n)));
  const checks = () => metric(mesh, "plexus_task_retries_total", { agent: "sync" });
  await expect.poll(checks, { timeout: 60_000 }).toBeGreaterThan(32);
  expect([...runs.values()].filter((count) => count > 2)).toEqual([]);
  shop[Symbol.dispose]();
  using _ = (shop = open("10ms"));
  await Promise.all(tasks.map((task) => task.result()));
  expect(Math.max(...runs.values())).toBeLessThanOrEqual(3);
}, 120_000);

test("a new process knows what is left of a pause, and an operator lifts it in all", async () => {
  const [first, second] = [await meshes.join(), await meshes.join()];
  let requests = 0;
  const request = (): void => {
    if (requests++ === 0) throw refusal(429, { "retry-after": "600" });
  };
  using old = breaker(request, { fleet: first, name: "shop" });
  await expect(old()).rejects.toThrow("refused");
  await expect.poll(() => readHealth(second)).toHaveLength(1);
  const storedLeftMs = await leftMs(old);
  await expect.poll(() => leftMs(old), { timeout: 10_000 }).toBeLessThan(storedLeftMs - 1_000);
  using fresh = breaker(request, { fleet: second, name: "shop" });
  expect(await leftMs(fresh)).toBeLessThan(599_500);

  expect(await closeBreaker(second, { model: "shop", key: "service" })).toBe(true);
  await expect.poll(() => Promise.all([leftMs(old), leftMs(fresh)])).toEqual([0, 0]);
  expect(await readHealth(first)).toEqual([]);
});

test.each([
  ["leaves", AbortSignal.abort(), "closed"],
  ["times out", AbortSignal.abort(new DOMException("Late.", "TimeoutError")), "open"],
  ["has no part in the abort", new AbortController().signal, "open"],
])("a caller who %s leaves a shared breaker in the right state", async (_, signal, state) => {
  using shop = breaker(aborted, { fleet: await meshes.join(), name: "shop", minimumCalls: 1 });
  await expect(shop({ signal })).rejects.toMatchObject({ name: "AbortError" });
  expect(shop.state).toBe(state);
});

test.each([undefined, { attempts: 2 }])(
  "with the retry %o, a stored command that meets a 504 is retried",
  async (retry) => {
    const mesh = await meshes.join();
    const commands = { pay: { input: z.null(), output: z.string(), ...(retry && { retry }) } };
    const shape = { state: z.object({}), initial: {}, events: {}, fold: {}, commands };
    const Account = entity("account", shape);
    let runs = 0;
    await mesh.host(Account, { pay: () => (runs++ > 0 ? "paid" : Promise.reject(refusal(504))) });
    const sent = await mesh.get(Account, "a").pay.send(null);
    expect(await sent.result()).toBe("paid");
  },
);
