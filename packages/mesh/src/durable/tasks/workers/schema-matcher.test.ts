import { agent } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { silent, upTo, useMeshes } from "../../../../../../test/support/mesh.ts";

const meshes = useMeshes();

const contract = <S extends z.ZodType>(input: S) =>
  agent("ledger", {
    capabilities: {
      post: { input, output: z.unknown(), durable: { retry: { attempts: 1 } } },
    },
  });
const Old = contract(z.object({ lines: z.array(z.object({ unit: z.enum(["EUR"]) })) }));
const Line = z.object({ unit: z.enum(["EUR", "CHF"]), draft: z.boolean().optional() });
const New = contract(z.object({ lines: z.array(Line) }));
const draft = { lines: [{ unit: "EUR" as const, draft: true }] };
const francs = { lines: [{ unit: "CHF" as const }] };
const WAIT = { timeout: "20s" } as const;

async function open(version: ReturnType<typeof contract>) {
  const [got, warnings] = [[] as unknown[], [] as string[]];
  const warn = (_: object, text?: string) => void warnings.push(text ?? "");
  const log = { ...silent, warn, child: () => log };
  const mesh = await meshes.join({ log });
  await mesh.host(version, { post: (input) => (got.push(input), input) });
  return { mesh, got, warnings };
}

test.each([
  ["a new field", draft, {}],
  ["a new value", francs, {}],
  ["a tenant's new field", draft, { tenant: "acme" }],
])("tasks with %s go to the host that knows it, and lose no attempt", async (_, input, options) => {
  const { mesh } = await open(New);
  const old = await open(Old);
  const tasks = await Promise.all(upTo(12).map(() => mesh.submit(New, "post", input, options)));
  for (const task of tasks) expect(await task.result(WAIT)).toEqual(input);
  expect(old.got).toEqual([]);
});

test("so do tasks that are submitted by name, with a field that no host knows", async () => {
  const { mesh } = await open(New);
  await open(Old);
  const submit = () => mesh.tasks.submitByName("ledger", "post", { ...draft, note: "" });
  for (const task of await Promise.all(upTo(12).map(submit)))
    expect(await task.result(WAIT)).toEqual(draft);
});

test("a field that no live host knows makes a dead letter, which a newer host can execute", async () => {
  const { mesh, got } = await open(Old);
  const task = await mesh.submit(New, "post", { ...draft, stray: 1 } as typeof draft);
  await expect(task.result(WAIT)).rejects.toThrow("does not know the field lines.*.draft.");
  await open(New);
  await expect.poll(() => mesh.agents.list("ledger")).toHaveLength(2);
  expect(await (await mesh.tasks.deadLetters.retry(task.id)).result(WAIT)).toEqual(draft);
  expect(got).toEqual([]);
});

test("a field that the submitter's own contract lacks is dropped; without a contract, with a warning", async () => {
  const { mesh, warnings } = await open(Old);
  const plain = { lines: [{ unit: "EUR" }] };
  expect(await (await mesh.submit(Old, "post", draft)).result(WAIT)).toEqual(plain);
  expect(warnings.filter((text) => text.includes("draft"))).toEqual([]);
  const byName = await mesh.tasks.submitByName("ledger", "post", draft);
  expect(await byName.result(WAIT)).toEqual(plain);
  expect(warnings.filter((text) => text.includes("lines.*.draft"))).toHaveLength(1);
});

test("an input that two versions refuse by a refinement is rejected, and does not go round", async () => {
  const { mesh } = await open(contract(z.number().refine((n) => n % 2 === 0)));
  await open(contract(z.int().refine((n) => n % 2 === 0)));
  const task = await mesh.tasks.submitByName("ledger", "post", 3);
  await expect(task.result(WAIT)).rejects.toMatchObject({ code: "INVALID_INPUT" });
});
