import { entity } from "@plexus/core";
import type { Proxy } from "@plexus/testing";
import { expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { fired, gate, inTurn, useMeshes } from "../../../../../test/support/mesh.ts";
import { joinExposed, ownsAtLeast } from "../../../../../test/support/moving-work.ts";
import { scaled } from "../../../../../test/support/time.ts";

const meshes = useMeshes();

const Report = entity("report", {
  state: z.null(),
  initial: null,
  events: {},
  fold: {},
  commands: { render: { input: z.null(), output: z.null() } },
  partitions: 1,
  lease: scaled(1_000),
});

/** What becomes of an owner while it executes the command. A guest has handed the partition over before it dies. */
type Fate = "dies" | "leaves" | "dies as a guest";
const times = (count: number, fate: Fate): Fate[] => Array.from({ length: count }, () => fate);

test("a durable command is given up at the tenth death, whatever owners leave as planned in between", async () => {
  const fates = [
    ...times(3, "dies"),
    ...times(8, "leaves"),
    ...times(2, "dies as a guest"),
    ...times(1, "leaves"),
    ...times(5, "dies"),
  ];
  const over = gate();
  onTestFinished(() => over.open());
  let begun = 0;
  const guests: Proxy[] = [];
  const join = async (fate: Fate | undefined) => {
    const { mesh, proxy } = await joinExposed(meshes, "owner");
    const hosted = await mesh.host(
      Report,
      {
        render: async (_, { signal }) => {
          if (++begun <= fates.length) await Promise.race([over.opened, fired(signal)]);
          signal.throwIfAborted();
          return null;
        },
      },
      { drainTimeout: fate === "dies as a guest" ? "60s" : 1 },
    );
    return { mesh, proxy, hosted };
  };
  const sent = await (await meshes.join()).get(Report, "one").render.send(null);
  let owner = await join(fates[0]);
  await inTurn(fates.entries(), async ([n, fate]) => {
    await expect.poll(() => begun).toBe(n + 1);
    const { proxy, hosted } = owner;
    if (fate === "dies") await proxy.cut();
    if (fate === "leaves") await hosted.drain();
    owner = await join(fates[n + 1]);
    if (fate !== "dies as a guest") return;
    void hosted.drain();
    await ownsAtLeast(owner.mesh, Report, 1);
    await proxy.cut();
    guests.push(proxy);
  });
  await expect(sent.result()).rejects.toMatchObject({
    code: "AGENT_LOST",
    message: expect.stringMatching(/^10 processes/),
  });
  expect(begun).toBe(fates.length);
  over.open();
  await Promise.all(guests.map((proxy) => proxy.heal())); // so that their drains end
});
