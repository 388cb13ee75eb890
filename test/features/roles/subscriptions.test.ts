import { agent, role, topic, topicAgent } from "@plexus/core";
import type { Logger, NamedEventContext } from "@plexus/mesh";
import { afterAll, beforeAll, expect, test } from "vitest";
import { z } from "zod";
import { silent } from "../../support/mesh.ts";
import { startSecured, type SecuredMesh } from "../../support/secured.ts";

const Claims = topic("claims", { schema: z.number(), durable: true, protection: "confidential" });
const Other = topic("other", { schema: z.number(), durable: true });
const Desk = agent("desk", {
  capabilities: { work: { input: z.void(), output: z.void(), durable: true } },
});
const Earlier = role("earlier", { subscribes: [Other] });
const ROLES = [
  role("clerk", { subscribes: [Claims] }),
  role("feed", { publishes: [Claims, Other], subscribes: [Other], hosts: [Desk] }),
  role("operator", { deadLetters: [Claims] }),
  { ...Earlier, grants: [{ ...Earlier.grants[0]!, unnamed: true as const }] }, // the rights that `subscribes` gave in 0.4.0
];

let site: SecuredMesh;
beforeAll(async () => {
  site = await startSecured(ROLES, { log: silent });
});
afterAll(() => site[Symbol.asyncDispose]());

test("`subscribes` lets a subscriber keep the effects and dead letters of its topic, and read no others", async () => {
  const [clerk, feed] = [await site.join("clerk", "clerk"), await site.join("feed", "feed")];
  const { deadLetters } = (await site.join("operator", "operator")).tasks;
  const principals: unknown[] = [];
  let paid = 0;
  const handler = async (_: number, context: NamedEventContext) => {
    await context.effect("pay", () => String(paid++).padEnd(1_200_000));
    if (principals.push(context.principal) < 3) throw new Error("not yet");
  };
  await clerk.subscribe(Claims, handler, { name: "pay", maxDeliveries: 2 });
  await feed.publish(Claims, 5);
  await expect.poll(() => deadLetters.list()).toHaveLength(1);
  const { id } = (await deadLetters.list())[0]!;
  expect(await deadLetters.get(id)).toMatchObject({ input: 5, history: [{}, {}] });
  await (await deadLetters.retry(id)).result();
  expect([paid, principals]).toEqual([1, ["feed", "feed", "feed"]]);
  for (const name of [Desk.name, topicAgent(Other.name)])
    await expect(clerk.tasks.deadLetters.list({ agent: name })).rejects.toMatchObject({
      code: "UNAUTHORIZED",
    });
});

test("a subscriber without the right to keep records handles its events, and warns once", async () => {
  const warnings: unknown[] = [];
  const log: Logger = {
    ...silent,
    warn: (_: unknown, text?: string) => void warnings.push(text),
    child: () => log,
  };
  const mesh = await site.join("earlier", "earlier", { log });
  const ran: number[] = [];
  const handler = async (n: number, context: NamedEventContext) => {
    if ((await context.effect("run", () => ran.push(n))) < 3) throw new Error("poison");
  };
  const member = await mesh.subscribe(Other, handler, { name: "old", maxDeliveries: 2 });
  for (const n of [1, 2]) await site.admin.publish(Other, n);
  await expect.poll(() => ran).toEqual([1, 1, 2]);
  expect(member.lost).toBe(1);
  expect(warnings.filter((text) => String(text).includes("plexus auth push"))).toHaveLength(1);
  expect(warnings.join()).not.toContain("suspected");
});
