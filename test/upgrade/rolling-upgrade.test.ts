import { TrustAuthority } from "@plexus/core";
import { Command, remoteGraph } from "@plexus/workflow";
import { expect, onTestFinished, test, vi } from "vitest";
import { useMeshes } from "../support/mesh.ts";
import { sized } from "../support/size.ts";
import { outcome, start, startHost } from "./processes.ts";
import { Account, Desk, Fills, Flags } from "./programs/contracts.ts";
import { hostEverything } from "./programs/everything.ts";
import { review } from "./programs/review.ts";
import { useEverything } from "./programs/uses.ts";
import { NINTH_RELEASE, hasRelease } from "./released-build.ts";

const meshes = useMeshes();

/** What a process sees that uses hosts of both builds. */
const everything = {
  calls: ["new", "old"],
  streams: ["new", "old"],
  tasks: ["new", "old"],
  "others inside the lock": 0,
  runs: ["completed"],
};

test.skipIf(!hasRelease).each(["with", "without"])(
  "processes of 0.9.0 and of today, %s identities, share a mesh in every way",
  async (identities) => {
    const roles = { admin: { "*": "serve" } } as const;
    const authority = TrustAuthority.create(meshes.name, {
      protection: "none",
      isolated: false,
      roles,
    });
    if (identities === "with") vi.stubEnv("PLEXUS_IDENTITY", authority.issue("new", "admin"));
    onTestFinished(() => void vi.unstubAllEnvs());
    await using hosts = new AsyncDisposableStack();
    hosts.use(await startHost(meshes, NINTH_RELEASE, "old"));
    await hostEverything(await meshes.join({ name: "new" }), "new");
    const mesh = await meshes.join();
    const fills: string[] = [];
    await mesh.subscribe(Fills, ({ account }) => void fills.push(account), { from: "all" });
    const { moves, threads } = sized({ moves: 40, threads: 8 }, { moves: 100, threads: 16 });
    const bob = await meshes.join({ name: "bob" });
    const ann = hosts.use(
      start(meshes, NINTH_RELEASE, "use", "ann", String(moves), String(threads)),
    );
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
  "hosts are replaced from 0.9.0 and back under load, and no task, command or run is lost",
  async () => {
    await using hosts = new AsyncDisposableStack();
    let host = hosts.use(await startHost(meshes, NINTH_RELEASE, "old"));
    const mesh = await meshes.join();
    const runs = remoteGraph(mesh, review);
    const settledBy: string[] = [];
    const ended = new AbortController();
    const load = (async () => {
      while (!ended.signal.aborted) {
        const order = { id: `order ${settledBy.length}`, cents: 1, placed: new Date() };
        const task = await mesh.submit(Desk, "settle", order);
        await mesh.get(Account, "shared").move(1, { id: order.id });
        settledBy.push((await task.result()).by);
      }
    })();

    for (const [build, name] of [
      ["current", "new"],
      [NINTH_RELEASE, "rolled-back"],
    ] as const) {
      expect(await runs.invoke({}, { thread: name })).toMatchObject({ status: "waiting" });
      const next = hosts.use(await startHost(meshes, build, name));
      await host.kill("SIGTERM");
      host = next;
      const resumed = await runs.invoke(new Command({ resume: "yes" }), { thread: name });
      expect(resumed.status).toBe("completed");
      await expect.poll(() => settledBy.at(-1), { timeout: 30_000 }).toBe(name);
    }
    ended.abort();
    await load;
    expect(await mesh.get(Account, "shared").read()).toBe(settledBy.length);
    expect(await mesh.tasks.deadLetters.list()).toEqual([]);
  },
  180_000,
);

function each(name: string, count: number): string[] {
  return Array.from({ length: count }, () => name);
}
