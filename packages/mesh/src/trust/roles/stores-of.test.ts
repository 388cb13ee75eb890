import { role, topic, type DurableTopic, type Role } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { storesOf } from "./stores-of.ts";

const using = (durable: DurableTopic) =>
  role("user", { subscribes: [topic("fills", { schema: z.any(), durable })] });
const stored = (...roles: Role[]) => storesOf(roles).find(({ kind }) => kind === "topic")?.durable;

test("a topic gets each limit from the role that states it", () => {
  const roles = [using({ keep: "30d" }), using({ maxBytes: 1e6 }), using({})];
  for (const all of [roles, roles.toReversed()])
    expect(stored(...all)).toMatchObject({ keepMs: 30 * 86_400_000, maxBytes: 1e6 });
});

test("roles that state different limits or partitions disagree", () => {
  for (const other of [{ keep: "7d" }, { partitions: 2 }] as const)
    expect(() => stored(using({ keep: "30d" }), using(other))).toThrow("disagree on durable");
});

test("a role that 0.4.0 stored agrees with the same role of today", () => {
  const today = using({ keep: "7d" });
  const durable = { partitions: 1, keepMs: 604_800_000, dedupeMs: 120_000 };
  const old = { ...today, grants: [{ ...today.grants[0], durable }] } as unknown as Role;
  expect(stored(old, today)).toMatchObject(durable);
});
