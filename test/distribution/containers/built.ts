import { existsSync, readFileSync } from "node:fs";
import { beforeAll, inject, vi } from "vitest";

const BUILD_MS = 600_000;

// Each file waits for the images that setup.ts builds while earlier tests run.
beforeAll(async () => {
  const outcome = inject("outcome");
  if (outcome === undefined) return;
  await vi.waitUntil(() => existsSync(outcome), { timeout: BUILD_MS, interval: 250 });
  const failure = readFileSync(outcome, "utf8");
  if (failure !== "") throw new Error(`The images could not be built. ${failure}`);
}, BUILD_MS);
