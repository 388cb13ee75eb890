import { spawnNode } from "@plexus/testing";
import { expect, test } from "vitest";

test("the ledger ends with the true debts, whatever the broker's operator tries", async () => {
  await using example = spawnNode(new URL("main.ts", import.meta.url));
  const lines = await Array.fromAsync(example.lines());
  expect({ ...(await example.exited), stderr: example.stderr() }).toMatchObject({
    code: 0,
    stderr: "",
  });
  expect(lines.filter((line) => line.includes(" owes "))).toEqual([
    "  mill owes farm €400",
    "  bakery owes mill €650",
    "  farm owes mill €30",
  ]);
});
