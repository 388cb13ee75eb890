import { seededRandom } from "@plexus/testing";
import { expect, test } from "vitest";
import { runTrial } from "./backups/trial.ts";

test("work of all kinds that goes on during a backup has all its events, commands and writes after the restore", async () => {
  const { orders, broken } = await runTrial("single", "single", seededRandom(1));
  expect(broken).toEqual([]);
  expect(orders).toBeGreaterThan(1);
}, 300_000);
