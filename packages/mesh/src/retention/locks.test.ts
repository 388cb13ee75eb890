import { jetstreamManager } from "@nats-io/jetstream";
import { sleep } from "@plexus/core";
import { expect, onTestFinished, test, vi } from "vitest";
import { plexus } from "../../../../test/support/cli.ts";
import { silent, useMeshes } from "../../../../test/support/mesh.ts";
import { Pass } from "./pass.ts";

const t = useMeshes();
const intent = "pack";

test("a prune deletes the names of free locks and leases, and their fencing tokens keep rising", async () => {
  const complaints: unknown[] = [];
  const complain = (...all: unknown[]) => void complaints.push(all);
  const log = { ...silent, warn: complain, error: complain, child: () => log };
  const mesh = await t.join({ log });
  const { streams } = await jetstreamManager(await t.nats());
  const names = async () => (await streams.info(`KV_${t.name}-leases`)).state.messages;
  await using held = await mesh.lock("held", { intent, ttl: "1h" });
  await (await mesh.lease("import")).release();
  const first = await mesh.lock("order.7", { intent });
  await first.release();
  await sleep(5);
  expect((await mesh.prune({ locks: "1h" })).places).toMatchObject([{ deleted: 0 }]);
  const { places } = await mesh.prune({ locks: "1ms" }, { dryRun: true });
  expect(places).toMatchObject([{ kind: "locks", deleted: 2 }]);
  const where = ["--server", t.broker.url, "--mesh", t.name];
  expect(await plexus(["prune", "--locks", "1ms", "--yes", ...where])).toMatchObject({ code: 0 });
  await expect.poll(names, { timeout: 30_000 }).toBe(1);
  await using second = await mesh.lock("order.7", { intent });
  expect(second.token).toBeGreaterThan(first.token);
  expect((await mesh.locks()).map(({ holder }) => holder?.token)).toEqual([
    held.token,
    second.token,
  ]);
  expect(complaints).toEqual([]);
});

test("a prune of locks keeps the halts, which are stored among the leases", async () => {
  const mesh = await t.join();
  await (await mesh.lease("import")).release();
  await mesh.halt("desk");
  const { streams } = await jetstreamManager(await t.nats());
  const query = { last_by_subj: `$KV.${t.name}-leases.halts` };
  const halts = async () => (await streams.getMessage(`KV_${t.name}-leases`, query))?.string();
  await expect.poll(halts, { timeout: 30_000 }).toContain("desk");
  const allOld = { cutoff: Infinity, bytes: 0, first: 0, last: 0 };
  const spy = vi.spyOn(Pass.prototype, "aged").mockResolvedValue(allOld);
  onTestFinished(() => spy.mockRestore());
  expect((await mesh.prune({ locks: "1h" })).places).toMatchObject([{ deleted: 1 }]);
  expect(await halts()).toContain("desk");
});
