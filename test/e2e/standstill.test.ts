import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { connect as dial, createServer, type AddressInfo, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setImmediate as turn, setTimeout as sleep } from "node:timers/promises";
import { connect, type Mesh } from "@plexus/mesh";
import { spawnNode, startBroker, type Broker } from "@plexus/testing";
import { hostGraph } from "@plexus/workflow";
import { afterAll, beforeAll, describe, test } from "vitest";
import { PatientAccount, hostAccounts } from "../support/account.ts";
import { meshName, silent } from "../support/mesh.ts";
import { sized } from "../support/size.ts";
import { Shop, Sold, receipt } from "./agents/shop.ts";

const folder = mkdtempSync(join(tmpdir(), "plexus-standstill-"));
let broker: Broker;
beforeAll(async () => {
  broker = await startBroker();
});
afterAll(async () => {
  await broker[Symbol.asyncDispose]();
  rmSync(folder, { recursive: true });
});

const joinMesh = (mesh: string) => connect({ servers: broker.url, mesh, http: false, log: silent });

function start(script: string, mesh: string, servers: string, args: string[] = []) {
  const env = { PLEXUS_SERVERS: servers, PLEXUS_MESH: mesh, PLEXUS_LOG_LEVEL: "silent" };
  return spawnNode(new URL(`agents/${script}.ts`, import.meta.url), { args, env });
}

/** A router on the way to the broker, which may reset the connections that it has, or forget them without a word. */
async function startRouter() {
  const pairs: [client: Socket, upstream: Socket][] = [];
  const server = createServer((client) => {
    const upstream = dial(Number(new URL(broker.url).port), "127.0.0.1");
    client.pipe(upstream).pipe(client);
    for (const socket of [client, upstream]) socket.setNoDelay().on("error", () => undefined);
    pairs.push([client, upstream]);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    url: `nats://127.0.0.1:${(server.address() as AddressInfo).port}`,
    end(how: string): void {
      for (const [client, upstream] of pairs) {
        upstream.unpipe(client).destroy();
        if (how === "reset") client.resetAndDestroy();
      }
    },
    [Symbol.dispose]: () => void server.close(),
  };
}

function hostShop(mesh: Mesh, done: string[]) {
  return mesh.host(Shop, {
    sell: (text) => (done.push(`sell ${text}`), text),
    async *spell(text) {
      done.push(`spell ${text}`);
      yield* text;
    },
    ship: (text) => (done.push(`ship ${text}`), text),
  });
}

describe.concurrent("a process that has stood still", () => {
  test.for([
    ["kept", "running"],
    ["reset", "running"],
    ...sized([], [["reset", "still"]] as const),
    ["forgotten", "still"],
  ] as const)(
    "has its first requests executed once by a new instance: connection %s, monotonic clock %s",
    async ([fate, clock], { expect }) => {
      const name = meshName();
      const done: string[] = [];
      await using mesh = await joinMesh(name);
      const old = await hostShop(mesh, []);
      await hostAccounts(mesh, {}, {}, PatientAccount);
      await hostGraph(mesh, receipt);
      using router = await startRouter();
      const fifo = join(folder, name);
      execFileSync("mkfifo", [fifo]);
      await using sleeper = start("sleeper", name, router.url, [fifo, clock]);
      await sleeper.waitForLine("frozen", 60_000);

      await old.drain();
      await hostShop(mesh, done);
      await mesh.subscribe(Sold, (text) => void done.push(`sold ${text}`));
      if (fate !== "kept") router.end(fate);
      await sleep(2_500);
      await writeFile(fifo, "!");

      const answers = ["first", "first", "first", 5, "FIRST", "published"];
      expect(await sleeper.waitForLine("thawed")).toBe(`thawed ${JSON.stringify(answers)}`);
      await expect
        .poll(() => done.toSorted())
        .toEqual(["sell first", "ship first", "sold first", "spell first"]);
    },
  );

  test("for five seconds keeps the streams that it writes, and its callers", async ({ expect }) => {
    const name = meshName();
    await using host = start("shopkeeper", name, broker.url);
    await host.waitForLine("ready", 60_000);
    await using mesh = await joinMesh(name);
    const shop = mesh.get(Shop);
    const letters = shop.spell.stream("abcdefghijklmnopqrst");
    await letters.next();
    // A submitter that has placed a task pings its instance, and drops it when it is silent.
    await mesh.submit(Shop, "ship", "parcel", { placement: "leastOutstanding" });
    await host.pause();
    const still = sleep(5_000);
    await expect.poll(() => mesh.agents(Shop), { timeout: sized(15_000, 4_500) }).toEqual([]);
    const resumed = still.then(() => host.resume());
    expect(await shop.sell("meanwhile")).toBe("meanwhile");
    expect((await Array.fromAsync(letters)).join("")).toBe("bcdefghijklmnopqrst");
    await resumed;
  });

  test("for three seconds in every turn keeps its stream and its record", async ({ expect }) => {
    const name = meshName();
    await using mesh = await joinMesh(name);
    const changes: string[] = [];
    mesh.agents.watch(({ type }) => changes.push(type));
    await using _ = start("shopkeeper", name, broker.url, ["3000"]);
    await mesh.agents.waitFor(Shop, { timeout: "60s" });
    const letters = mesh.get(Shop).spell.stream("ab", { idleTimeout: "90s" });
    expect(await Array.fromAsync(letters)).toEqual(["a", "b"]);
    expect(changes).toEqual(["joined"]);
  });
});

test("a caller that has stalled past its timeout takes the answer that came in time", async ({
  expect,
}) => {
  const name = meshName();
  await using host = start("shopkeeper", name, broker.url);
  await host.waitForLine("ready", 60_000);
  await using mesh = await joinMesh(name);
  await mesh.get(Shop).sell("warm");
  // Its only chunk comes after 100 ms, when this process stalls already.
  const { result } = mesh.get(Shop).spell.stream("a", { timeout: 3_500 });
  await turn();
  await turn(); // the request has left, and the timers are next
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 4_000);
  expect(await result).toBe("a");
});
