import { entity, role } from "@plexus/core";
import { startProxy } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { gate, silent, upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import { startSecured } from "../../../../../test/support/secured.ts";
import { scaled } from "../../../../../test/support/time.ts";
import type { Mesh } from "../../mesh.ts";

const meshes = useMeshes();
const Meter = entity("meter", {
  partitions: 1,
  lease: scaled(1_000),
  state: z.number(),
  initial: 0,
  events: { drawn: z.number() },
  fold: { drawn: (total, units) => total + units },
  commands: { draw: { input: z.number(), output: z.number() } },
});

function host(mesh: Mesh, isShut = () => false) {
  return mesh.host(Meter, {
    draw(units, context) {
      if (!isShut()) context.emit("drawn", units);
      return context.state;
    },
  });
}

/** Records more commands than a key keeps ids in memory. */
async function keepBusy(mesh: Mesh): Promise<void> {
  const meter = mesh.get(Meter, "hall");
  for (const _ of upTo(13)) await Promise.all(upTo(100).map(() => meter.draw(0)));
}

test("a stated id is remembered however many commands follow, also by the next owner", async () => {
  const mesh = await meshes.join();
  let isShut = true;
  const first = await host(mesh, () => isShut);
  const meter = mesh.get(Meter, "hall");
  await meter.draw(1_000, { id: "never recorded" });
  await meter.draw(100, { id: "recorded later" });
  isShut = false;
  await meter.draw(1, { id: "direct" });
  const sent = await meter.draw.send(10, { id: "durable" });
  await meter.draw(100, { id: "recorded later", anyInput: true });
  await keepBusy(mesh);

  expect(await meter.draw(1, { id: "direct" })).toBe(1);
  await first.drain();
  await host(await meshes.join());
  expect(await sent.result()).toBe(11);
  expect(await meter.draw(10, { id: "durable" })).toBe(11);
  expect(await (await meter.draw.send(1, { id: "direct" })).result()).toBe(1);
  expect(await meter.draw(7, { id: "recorded later" })).toBe(111);
  await expect(meter.draw(2, { id: "direct" })).rejects.toMatchObject({ code: "CONFLICT" });
  expect(await meter.draw(1_000, { id: "never recorded" })).toBe(1_111);
  expect(await mesh.get(Meter, "attic").draw(5, { id: "direct" })).toBe(5);
});

test("a role that hosts the entity remembers them too", async () => {
  await using site = await startSecured([role("utility", { hosts: [Meter] })], { log: silent });
  await host(await site.join("utility", "utility"));
  const meter = site.admin.get(Meter, "hall");
  await meter.draw(3, { id: "reading" });
  await keepBusy(site.admin);
  expect(await meter.draw(3, { id: "reading" })).toBe(3);
});

test("an owner that loses its key while it announces a command does not start that command", async () => {
  await using proxy = await startProxy({ target: meshes.broker.url });
  const [mesh, cutOff] = [await meshes.join(), await meshes.join({ servers: proxy.url })];
  const [held, began] = [gate(), [] as number[]];
  const first = await cutOff.host(Meter, {
    async draw(units) {
      began.push(units);
      if (units === 1) await held.opened;
      return 0;
    },
  });
  const [hall, attic] = [mesh.get(Meter, "hall"), mesh.get(Meter, "attic")];
  await Promise.all([hall.draw(0, { id: "opens the stream" }), attic.draw(0)]);
  const answers = Promise.all([hall.draw(1), hall.draw(2, { id: "queued" })]);
  await attic.draw(0); // so both commands have arrived
  proxy.hold("toClient");
  held.open();
  await mesh.host(Meter, { draw: () => 0 });
  await answers;
  await proxy.heal();
  await first.drain();
  expect(began).not.toContain(2);
});
