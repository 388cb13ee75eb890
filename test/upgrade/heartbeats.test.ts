import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { upTo, useMeshes } from "../support/mesh.ts";
import { untilQuiet } from "../support/quiet-leases.ts";
import { start } from "./processes.ts";
import { hostAccount, hostDesk } from "./programs/agents.ts";
import { Account } from "./programs/contracts.ts";
import { FIFTH_RELEASE, hasRelease } from "./released-build.ts";

const meshes = useMeshes();
const patient = { timeout: 60_000, interval: 250 };

test.skipIf(!hasRelease).each(["the entity", "another agent"])(
  "a host of 0.5.0 that joins a quiet mesh gets only the partitions that are released to it (anchor: %s)",
  async (anchor) => {
    const [mesh, nats] = [await meshes.join(), await meshes.nats()];
    const holders = new Map<string, string | undefined>();
    const seized: string[] = [];
    let oldWrites = 0;
    nats.subscribe(`${meshes.name}.lease.shards.account.*`, {
      callback(_, message) {
        const { state, owner } = message.json<{ state: string; owner: string }>();
        if ((holders.get(message.subject) ?? owner) !== owner) seized.push(message.subject);
        holders.set(message.subject, state === "held" ? owner : undefined);
        if (!owner.startsWith(mesh.client)) oldWrites++;
      },
    });
    const move = () => Promise.all(upTo(20).map((n) => mesh.get(Account, `key-${n}`).move(1)));
    if (anchor === "another agent") await hostDesk(mesh, "new");
    await hostAccount(mesh);
    await move();
    await untilQuiet(nats, meshes.name);

    await using old = start(meshes, FIFTH_RELEASE, "owner", "old");
    await old.waitForLine("ready", patient.timeout);
    await expect.poll(() => oldWrites, patient).toBeGreaterThanOrEqual(32);
    await untilQuiet(nats, meshes.name);
    await sleep(7_000); // longer than either host waits before a takeover
    await move();
    expect(seized).toEqual([]);
    expect([...holders.values()].filter((one) => one?.startsWith(mesh.client))).toHaveLength(32);
    expect(await move()).toEqual(upTo(20).map(() => 3));
  },
  180_000,
);
