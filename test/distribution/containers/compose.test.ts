import { connect } from "@plexus/mesh";
import { describe, expect, inject, test } from "vitest";
import { Analyst } from "../../../deploy/agents/contract.ts";
import { silent } from "../../support/mesh.ts";
import { startLoad } from "../../support/load.ts";
import { freePort } from "../../support/free-port.ts";
import { composeWith, tool } from "./compose-tool.ts";

const images = inject("images");
if (images && !tool) console.warn("docker compose is not installed: its test is skipped.");

describe.skipIf(!images || !tool)("deploy/compose.yaml", () => {
  test("brings up a cluster with agents that are scaled without a failed call", async () => {
    const port = await freePort();
    const compose = composeWith({
      PLEXUS_IMAGE: images!.plexus,
      NATS_IMAGE: images!.nats,
      NATS_PORT: String(port),
    });
    await using stack = new AsyncDisposableStack();
    stack.defer(async () => void (await compose("down", "--volumes", "--timeout", "0")));

    await compose("up", "--detach", "--no-build", "--scale", "agent=2");
    await using mesh = await connect({
      servers: `nats://127.0.0.1:${port}`,
      http: false,
      log: silent,
    });
    await mesh.agents.waitFor(Analyst, { instances: 2, timeout: "60s" });
    const window = { symbol: "SPX", closes: [100, 104] };
    const score = { symbol: "SPX", change: expect.closeTo(0.04) };
    const said = await compose(
      "run",
      "--rm",
      "-T",
      "cli",
      "call",
      "analyst",
      "score",
      JSON.stringify(window),
      "--json",
    );
    expect(JSON.parse(said)).toEqual(score);

    await using load = startLoad([() => mesh.get(Analyst).score(window, { timeout: "20s" })]);
    await compose("up", "--detach", "--no-build", "--scale", "agent=4");
    await mesh.agents.waitFor(Analyst, { instances: 4, timeout: "60s" });
    const task = await mesh.submit(Analyst, "study", window);
    await compose("up", "--detach", "--no-build", "--scale", "agent=1");
    await expect.poll(() => mesh.agents(Analyst).length, { timeout: 60_000 }).toBe(1);
    expect(await task.result()).toEqual(score);
    await load.stop();
    expect(load.failures).toEqual([]);
  }, 240_000);
});
