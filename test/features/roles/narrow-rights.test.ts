import { agent, only, role } from "@plexus/core";
import { budgetBucket, declareBudget, readBudget, releaseBudget, setBudget } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { z } from "zod";
import { Budgets } from "../../../packages/llm/src/spending/budgets.ts";
import { silent } from "../../support/mesh.ts";
import { startSecured, type SecuredMesh } from "../../support/secured.ts";

const refused = { code: "UNAUTHORIZED" };
const patient = { timeout: 20_000 };
const job = { input: z.string(), output: z.string(), durable: { retry: { attempts: 1 } } };
const Billing = agent("billing", { capabilities: { charge: job, refund: job } });
const submits = [only(Billing, "charge")];

const idsOf = (tasks: readonly { id: string }[]) => tasks.map(({ id }) => id).toSorted();
const work = (text: string) => (text === "fail" ? Promise.reject(new Error("no")) : text);
const tokens = (count: number) => ({ nanoUsd: 0, tokens: count });

describe.each([true, false])("a submitter with only(), where isolated is %s,", (isolated) => {
  let site: SecuredMesh;
  let shop: Mesh;
  const ids = { charge: [] as string[], refund: [] as string[] };

  beforeAll(async () => {
    const roles = [role("shop", { submits, strict: true }), role("lax", { submits })];
    site = await startSecured(roles, { isolated, log: silent });
    await site.admin.host(Billing, { charge: work, refund: work });
    for (const name of ["charge", "refund"] as const) {
      const done = await site.admin.submit(Billing, name, "ok");
      const dead = await site.admin.submit(Billing, name, "fail");
      const queued = await site.admin.submit(Billing, name, "later", { delay: "1h" });
      await Promise.allSettled([done.result(), dead.result()]);
      ids[name] = [done.id, dead.id, queued.id];
    }
    await vi.waitUntil(
      async () => (await site.admin.tasks.deadLetters.list()).length === 2,
      patient,
    );
    shop = await site.join("shop", "shop");
  });
  afterAll(() => site[Symbol.asyncDispose]());

  test("can neither read nor cancel the tasks of another capability if its role is strict", async () => {
    const { tasks } = shop;
    const attempts = ids.refund.flatMap((id) => [
      tasks.get(id).status(),
      tasks.get(id, { agent: "billing" }).result(),
      tasks.get(id).events().next(),
      tasks.get(id).cancel(),
      tasks.report(id),
      tasks.origin(id, "billing"),
    ]);
    attempts.push(tasks.deadLetters.get(ids.refund[1]!));
    attempts.push(tasks.list({ agent: "billing", capability: "refund" }));
    await Promise.all(attempts.map((one) => expect(one).rejects.toMatchObject(refused)));
    expect(await site.admin.tasks.get(ids.refund[2]!).status()).toMatchObject({
      state: "submitted",
    });
  });

  test("lists only the tasks of its capability, and is told so", async () => {
    const onPartial = vi.fn<(agents: readonly string[]) => void>();
    const own = ids.charge.toSorted();
    expect(idsOf(await shop.tasks.list({ onPartial }))).toEqual(own);
    expect(idsOf((await shop.tasks.search({ agent: "billing", onPartial })).tasks)).toEqual(own);
    expect(idsOf(await shop.tasks.deadLetters.list())).toEqual([ids.charge[1]]);
    expect(onPartial.mock.calls).toEqual([[["billing.charge"]], [["billing.charge"]]]);
  });

  test("still submits, reads and cancels those of its capability", async () => {
    expect(await (await shop.submit(Billing, "charge", "new")).result()).toBe("new");
    expect(await shop.tasks.get(ids.charge[0]!).result()).toBe("ok");
    expect(await shop.tasks.report(ids.charge[1]!)).toMatchObject({ input: "fail" });
    expect(await shop.tasks.get(ids.charge[2]!).cancel()).toBe(true);
  });

  test("reads all tasks of the agent if its role is not strict", async () => {
    expect(await (await site.join("lax", "lax")).tasks.get(ids.refund[0]!).result()).toBe("ok");
  });
});

describe("a role that only spends", () => {
  let site: SecuredMesh;
  const limits = { tenant: { tokens: 100, per: "day" }, agent: { tokens: 100 } } as const;
  const open = (mesh: Mesh) => new Budgets(mesh, limits, () => undefined);
  const read = (name: string) => readBudget(budgetBucket(site.admin), name);
  const limitsAfter = async (mesh: Mesh, count: number) => {
    await declareBudget(budgetBucket(mesh), { name: "chat:1", tokens: count });
    const own = { tenant: { tokens: count, per: "day" }, agent: { tokens: count } } as const;
    const budgets = new Budgets(mesh, own, () => undefined);
    await (await budgets.reserve({ tenant: "globex" }, tokens(1))).settle(tokens(1));
    await budgets.close();
    const reports = [await read("chat:1"), await read("day:tenant:globex")];
    return reports.map((report) => report?.limit.tokens);
  };

  beforeAll(async () => {
    const roles = [
      role("named", { models: { budgets: ["day:tenant:acme", "agent:shared"] } }),
      role("any", { models: { budgets: "*" } }),
      role("full", { models: true }),
    ];
    site = await startSecured(roles, { log: silent });
  });
  afterAll(() => site[Symbol.asyncDispose]());

  test("shares a budget with other roles, and only a role with models: true sets or releases it", async () => {
    const name = "day:tenant:acme";
    const meshes = [];
    for (const one of ["named", "any", "full"]) meshes.push(await site.join(one, one));
    const spenders = meshes.map(open);
    for (const one of spenders)
      await (await one.reserve({ tenant: "acme" }, tokens(30))).settle(tokens(30));
    expect(await read(name)).toMatchObject({ spent: { tokens: 90 } });
    const more = () => spenders[0]!.reserve({ tenant: "acme" }, tokens(30));
    await expect(more()).rejects.toMatchObject({ code: "BUDGET_EXCEEDED" });
    const [named, any, full] = meshes.map(budgetBucket);
    for (const bucket of [named!, any!]) {
      await expect(setBudget(bucket, name, { tokens: 1e6 })).rejects.toMatchObject(refused);
      await expect(releaseBudget(bucket, name)).rejects.toMatchObject(refused);
    }
    await setBudget(full!, name, { tokens: 200 });
    await releaseBudget(full!, name);
    await (await more()).settle(tokens(30));
    await Promise.all(spenders.map((one) => one.close()));
    expect(await read(name)).toMatchObject({ spent: { tokens: 120 }, limit: { tokens: 200 } });
  });

  test("lowers a limit by its code, but does not raise one, and says so", async () => {
    const warn = vi.fn<(fields: unknown, text?: string) => void>();
    const log = { ...silent, warn, child: () => log };
    const [spender, full] = [
      await site.join("coder", "any", { log }),
      await site.join("op", "full"),
    ];
    await limitsAfter(spender, 100);
    expect(await limitsAfter(spender, 50)).toEqual([50, 50]);
    expect(await limitsAfter(spender, 900)).toEqual([50, 50]);
    expect(warn.mock.calls.filter(([, text]) => text?.includes("keeps its limit"))).toHaveLength(2);
    expect(await limitsAfter(full, 900)).toEqual([900, 900]);
  });

  test("is refused by the broker in every budget that it does not name", async () => {
    const mesh = await site.join("stray", "named");
    await setBudget(budgetBucket(site.admin), "agent:other", { tokens: 5 });
    const budgets = open(mesh);
    await expect(budgets.reserve({ agent: "other" }, tokens(1))).rejects.toThrow(
      'models: { budgets: ["agent:other"] }',
    );
    await expect(mesh.bucket("budgets").put("agent:other", undefined)).rejects.toMatchObject(
      refused,
    );
    expect(await read("agent:other")).toMatchObject({ limit: { tokens: 5 } });
    await budgets.close();
  });

  test("frees what a dead process of its kind has held, though it may not free that of a wider role", async () => {
    const scope = { agent: "shared" };
    for (const one of ["full", "named"]) {
      const dead = await site.join(`dead-${one}`, one);
      await (await open(dead).reserve(scope, tokens(40))).settle(tokens(1));
      await dead.close();
      await site.admin
        .bucket("rates", { storage: "memory" })
        .put(`holder.${dead.client}`, undefined);
    }
    const budgets = open(await site.join("heir", "named"));
    await expect(budgets.reserve(scope, tokens(100))).rejects.toMatchObject({
      code: "BUDGET_EXCEEDED",
    });
    expect(await read("agent:shared")).toMatchObject({ processes: 1 });
    await budgets.close();
  });
});
