import { setTimeout as sleep } from "node:timers/promises";
import { TrustAuthority } from "@plexus/core";
import { expect, onTestFinished, test, vi } from "vitest";
import { upTo, useMeshes } from "../support/mesh.ts";
import { sized } from "../support/size.ts";
import { outcome, start, startHost } from "./processes.ts";
import { Account, Fills, Flags } from "./programs/contracts.ts";
import { hostEverything } from "./programs/everything.ts";
import { useEverything } from "./programs/uses.ts";
import { FIFTH_RELEASE, SIXTH_RELEASE, hasRelease } from "./released-build.ts";

const meshes = useMeshes();

/** What a process sees that uses hosts of both builds. */
const everything = {
  calls: ["new", "old"],
  streams: ["new", "old"],
  tasks: ["new", "old"],
  "others inside the lock": 0,
  runs: ["completed"],
};

test
  .skipIf(!hasRelease)
  .each([
    ["0.5.0", "with", FIFTH_RELEASE],
    ["0.6.0", "with", SIXTH_RELEASE],
    ["0.6.0", "without", SIXTH_RELEASE],
    ...sized([], [["0.5.0", "without", FIFTH_RELEASE]] as const),
  ] as const)(
  "processes of %s and of today, %s identities, share a mesh in every way",
  async (_, identities, release) => {
    const roles = { admin: { "*": "serve" } } as const;
    const authority = TrustAuthority.create(meshes.name, {
      protection: "none",
      isolated: false,
      roles,
    });
    if (identities === "with") vi.stubEnv("PLEXUS_IDENTITY", authority.issue("new", "admin"));
    onTestFinished(() => void vi.unstubAllEnvs());
    await using hosts = new AsyncDisposableStack();
    hosts.use(await startHost(meshes, release, "old"));
    await hostEverything(await meshes.join({ name: "new" }), "new");
    const mesh = await meshes.join();
    const fills: string[] = [];
    await mesh.subscribe(Fills, ({ account }) => void fills.push(account), { from: "all" });
    const { moves, threads } = sized({ moves: 40, threads: 8 }, { moves: 100, threads: 16 });
    const bob = await meshes.join({ name: "bob" });
    const ann = hosts.use(start(meshes, release, "use", "ann", String(moves), String(threads)));
    const seen = await Promise.all([
      outcome(ann, "seen").then((text): unknown => JSON.parse(text)),
      ann.waitForLine("ready", 60_000).then(() => useEverything(bob, "bob", { moves, threads })),
    ]);
    expect(seen).toEqual([everything, everything]);
    expect(await mesh.get(Account, "shared").read()).toBe(2 * moves);
    expect((await mesh.state(Flags).get("count"))?.value.share).toBe(40);
    await expect.poll(() => fills.toSorted()).toEqual([...each("ann", 20), ...each("bob", 20)]);
    const { text } = await mesh.workspace("shared").read("log.txt");
    expect(
      text
        .split("\n")
        .map((line) => line.slice(0, 3))
        .toSorted(),
    ).toEqual(["", ...each("ann", 5), ...each("bob", 5)]);
  },
  180_000,
);

test.skipIf(!hasRelease)(
  "an owner that fails hands its partitions to those of 0.5.0 and 0.6.0, and they keep them",
  async () => {
    await using hosts = new AsyncDisposableStack();
    for (const [name, release] of [
      ["old", SIXTH_RELEASE],
      ["older", FIFTH_RELEASE],
    ] as const)
      await hosts.use(start(meshes, release, "owner", name)).waitForLine("ready", 60_000);
    const mesh = await meshes.join();
    const hosted = await mesh.host(Account, {
      move: () => {
        throw new Error("no API key");
      },
      read: (_, { state }) => state.cents,
    });
    const owned = async (): Promise<number> => {
      const shards = await mesh.agents.shards(Account);
      return shards.filter(({ owner }) => owner === hosted.info.instance).length;
    };
    await expect.poll(owned, { timeout: 30_000 }).toBeGreaterThan(10);
    const move = (n: number) => mesh.get(Account, `key ${n}`).move(1);
    const all = (): Promise<unknown> => Promise.allSettled(upTo(100).map(move));
    await vi.waitFor(async () => {
      await all();
      expect(await owned()).toBe(0);
    }, 30_000);
    await vi.waitFor(() => Promise.all(upTo(100).map(move)), 30_000); // it may be on trial
    const before = await mesh.agents.shards(Account);
    await sleep(1_000); // longer than owners wait before they give away what they have just got
    const after = await mesh.agents.shards(Account);
    const foreign = after.filter(({ owner }) => owner !== hosted.info.instance);
    expect(before).toEqual(expect.arrayContaining(foreign));
  },
);

function each(name: string, count: number): string[] {
  return Array.from({ length: count }, () => name);
}
