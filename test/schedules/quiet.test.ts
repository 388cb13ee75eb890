import { role } from "@plexus/core";
import { startProxy } from "@plexus/testing";
import { expect, test } from "vitest";
import { metric, silent, useMeshes } from "../support/mesh.ts";
import {
  Chores,
  PATIENT,
  choreLeases,
  hostChores,
  untilWritten,
} from "../support/quiet-schedules.ts";
import { startSecured } from "../support/secured.ts";

const meshes = useMeshes();
const SLOW = { timeout: 180_000 };

test(
  "one write renews a host's schedules, which others take over only when it hangs",
  SLOW,
  async () => {
    await using proxy = await startProxy({ target: meshes.broker.url });
    await using leader = await meshes.join({ servers: proxy.url });
    const [first] = await hostChores(leader);
    await untilWritten(leader, 1);
    await first!.drain();
    const standby = await meshes.join();
    await hostChores(standby, Chores.slice(1));
    await untilWritten(standby, 1);
    await untilWritten(standby, 1, 4_500);
    const states = (await standby.schedules.list()).map(({ state }) => state);
    expect(states).toEqual(["unattended", "active", "active", "active"]);
    expect(await metric(standby, "plexus_leases_held")).toBe(0);

    proxy.hold();
    await expect.poll(() => metric(standby, "plexus_leases_held"), PATIENT).toBe(3);
    expect(await metric(leader, "plexus_leases_held")).toBe(0);
    await proxy.heal();
  },
);

test(
  "a role with one agent's schedules respects a renewal through another agent's",
  SLOW,
  async () => {
    const last = Chores.slice(-1);
    const roles = [
      role("all", { hosts: Chores, schedules: Chores }),
      role("one", { hosts: last, schedules: last }),
    ];
    await using site = await startSecured(roles, { log: silent });
    const [leader, standby] = [await site.join("all", "all"), await site.join("one", "one")];
    const hosted = await hostChores(leader);
    await standby.host(last[0]!, { run: () => undefined });
    await untilWritten(standby, 1, 4_000);
    await hosted[3]!.drain();
    await expect
      .poll(async () => (await choreLeases(standby))[3]!.holder, PATIENT)
      .toBe(standby.client);
  },
);
