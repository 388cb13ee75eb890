// The checks of work that needs an agent without a host, or a full store.
import assert from "node:assert/strict";
import { jetstreamManager } from "@nats-io/jetstream";
import type { Mesh } from "@plexus/mesh";
import type { Cell } from "./cell.ts";
import { Archive, Neighbor } from "./host.ts";
import type { Site } from "./site.ts";

export async function outlastsAbsence(cell: Cell): Promise<void> {
  await waits(cell, "host", /NO_AGENT/, (mesh) => mesh.get(Neighbor).ping());
  assert.match(cell.lines.join(), /NO_AGENT/, "its host did not log the wait");
  await cell.row.together(cell, () => cell.row.site.mesh.host(Neighbor, { ping() {} }));
  await cell.allDone();
}

export async function outlastsFullStore(cell: Cell): Promise<void> {
  const { row } = cell;
  await row.together(cell, async () => {
    await row.site.mesh.publish(Archive, "first");
    await limitArchive(row.site, 1);
  });
  await waits(cell, "store", /LIMIT_EXCEEDED/, (mesh) => mesh.publish(Archive, cell.key));
  await row.together(cell, () => limitArchive(row.site, -1));
  await cell.allDone();
}

/** Starts a piece that is refused again and again. Its status or log, and a metric, must say why. */
async function waits(
  cell: Cell,
  state: string,
  cause: RegExp,
  use: (mesh: Mesh) => Promise<unknown>,
): Promise<void> {
  let tries = 0;
  const needs = (mesh: Mesh) => use(mesh).finally(() => tries++);
  const { mesh } = await cell.host("a", { hasty: true, needs });
  await cell.start("1");
  await cell.saysItWaits(cause);
  await cell.until(`show the state ${state}`, async () => {
    const { values } = await mesh.metrics.getSingleMetric("plexus_work_open")!.get();
    return values.some(({ labels, value }) => labels["state"] === state && value > 0);
  });
  await cell.until("try again", () => tries > (cell.row.full ? 5 : 2));
  assert.deepEqual(await cell.letters(), []);
}

async function limitArchive(site: Site, events: number): Promise<void> {
  const { streams } = await jetstreamManager(await site.nats());
  const name = await streams.find(`${site.mesh.mesh}.evt.${Archive.name}`);
  await streams.update(name, { max_msgs: events, discard: "new" });
}
