import { budgetBucket, listBudgets, setBudget } from "@plexus/llm";
import { expect, test } from "vitest";
import { startLossyWay } from "../../support/lost-answer.ts";
import { useMeshes } from "../../support/mesh.ts";

const meshes = useMeshes();

test("a prune deletes and counts a whole budget, although the confirmation of its first removal is lost", async () => {
  const bucket = budgetBucket(await meshes.join());
  await setBudget(bucket, "run:1", { tokens: 1 });
  await bucket.put("run:1~holder", {});
  await using way = await startLossyWay(meshes.broker.url);
  await using mesh = await meshes.join({ servers: way.url });
  way.loseAnswerTo(`$KV.${meshes.name}-budgets.`);
  const pruned = mesh.prune({ budgets: "0s" });
  await expect.poll(() => listBudgets(bucket), { timeout: 20_000 }).toEqual([]);
  await way.reconnect();
  expect((await pruned).places).toMatchObject([{ deleted: 1 }]);
  expect(await bucket.get("run:1~holder")).toBeUndefined();
});
