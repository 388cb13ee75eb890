import { describe, expect, inject, test } from "vitest";
import { hasPrometheus } from "../../support/prometheus.ts";
import { tool } from "./compose-tool.ts";
import { pageBlock, productionStack } from "./production-stack.ts";

const images = inject("images");

describe.skipIf(!images || !tool || !hasPrometheus)("Going to production", () => {
  test("answers a ticket on a secured cluster with the five commands of its page", async () => {
    const [init, , up, publish, logs, ...more] = pageBlock("plexus init");
    expect([init, more]).toEqual([expect.stringMatching(/ init shop --template tickets$/), []]);
    await using stack = await productionStack(images!);
    await stack.shell(up!);
    await stack.shell(publish!);
    const patiently = { timeout: 120_000, interval: 2_000 };
    await expect
      .poll(() => stack.shell(logs!.replace(" --follow", "")), patiently)
      .toContain("to ada, #1");
    const count = async (query: string) => (await stack.query(query)).length;
    await expect.poll(() => count('plexus_connected{mesh="plexus"} == 1'), patiently).toBe(7);
    await expect.poll(() => count('plexus_store_used_ratio{store="broker"}'), patiently).toBe(1);
    await expect.poll(() => count("plexus_monitor_up == 0"), patiently).toBe(0);
  }, 600_000);
});
