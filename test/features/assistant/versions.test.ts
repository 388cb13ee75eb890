import { assistant, compareVersions, conversation } from "@plexus/assistant";
import { tool } from "@plexus/llm";
import { expect, test } from "vitest";
import { z } from "zod";
import { useAssistants } from "../../support/assistants.ts";

const rig = useAssistants();
const refund = tool("refund", {
  description: "",
  input: z.object({}),
  approve: true,
  run: () => 1,
});
const LIMITS = { writes: 1_000, conversations: 1_000, entriesEach: 1_000, ms: 60_000 };

test("each turn counts once for its version, with the rating and the refusal that came later", async () => {
  let version = "old";
  const shop = assistant("shop", { tools: [refund], version: () => version, forgettable: true });
  const { mesh } = await rig.host(shop);
  const chat = (id: string, tenant?: string) => conversation(mesh, shop, id, { user: id, tenant });
  rig.provider.next({ kind: "reply", toolCalls: [{ name: "refund", input: {} }] });
  const asked = await chat("a").send("Refund it.").result;
  for (const id of ["deleted", "forgotten"]) await chat(id).send("Hi").result;
  await chat("deleted").delete();
  await mesh.forget("forgotten");
  version = "new";
  const refusal = await chat("a").answer(asked.questions[0]!.id, false).result;
  await chat("a").feedback({ turn: asked.turn, rating: "up" });
  await chat("a").feedback({ turn: asked.turn, rating: "down" });
  await chat("a").fork();
  await chat("imported").import(await chat("a").export());
  rig.provider.next({ kind: "status", status: 422 });
  await expect(chat("b", "acme").send("Hi").result).rejects.toThrow("422");

  expect(await compareVersions(mesh, "shop", { since: 0 })).toMatchObject({
    conversations: 2,
    isSample: false,
    versions: [
      {
        name: "new",
        conversations: 2,
        turns: 2,
        outcomes: { completed: 1, failed: 1 },
        costUsd: refusal.costUsd,
        refused: 0,
      },
      {
        name: "old",
        turns: 1,
        costUsd: asked.costUsd,
        medianMs: asked.ms,
        feedback: { up: 0, down: 1 },
        refused: 1,
      },
    ],
  });
  const ofTenant = await compareVersions(mesh, "shop", { since: 0, tenant: "acme" });
  expect(ofTenant.versions).toMatchObject([{ name: "new", turns: 1 }]);
  expect((await compareVersions(mesh, "shop", { since: Date.now() + 60_000 })).versions).toEqual(
    [],
  );
  expect((await compareVersions(mesh, "nobody", { since: 0 })).versions).toEqual([]);
});

test("a comparison keeps to each of its limits, takes the newest turns, and says so", async () => {
  const shop = assistant("shop", { version: ({ id }) => id });
  const { mesh } = await rig.host(shop);
  for (let id = 0; id < 10; id++) await conversation(mesh, shop, `c${id}`).send("Hi").result;
  const within = (limits: object) =>
    compareVersions(mesh, "shop", { since: 0 }, { ...LIMITS, ...limits });

  const { versions, isSample } = await within({});
  expect([versions.length, versions.at(-1), isSample]).toMatchObject([
    9,
    { kind: "other", turns: 2 },
    false,
  ]);
  const newest = await within({ conversations: 2 });
  expect([newest.versions.map(({ name }) => name).toSorted(), newest.isSample]).toEqual([
    ["c8", "c9"],
    true,
  ]);
  expect(await within({ writes: 1 })).toMatchObject({ conversations: 1, isSample: true });
  expect(await within({ entriesEach: 1 })).toMatchObject({ isSample: true });
  expect(await within({ ms: 0 })).toMatchObject({ conversations: 0, isSample: true });
});
