import { expect, test } from "vitest";
import { upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import { planRun } from "../contracts/run-plan.ts";
import { Bars } from "../contracts/topics.ts";
import { loadDataset } from "../market/dataset.ts";
import { feedSchedule } from "../market/feed-schedule.ts";
import { openFeed } from "./feed.ts";
import { Station } from "./station.ts";

const meshes = useMeshes();

test("a feed continues after the last stored bar, whatever the size of the earlier events", async () => {
  const mesh = await meshes.join();
  const [seen, errors]: [(number | "end")[], unknown[]] = [[], []];
  await mesh.subscribe(
    Bars,
    (event) =>
      event.kind === "end" ? seen.push("end") : seen.push(...event.bars.map(({ seq }) => seq)),
    { from: "all" },
  );
  const options = {
    before: undefined,
    announce() {},
    failed: (error: unknown) => errors.push(error),
  };
  const feed = openFeed(new Station(mesh, { role: "index", index: 0, of: 1 }, options), "index");
  const plan = planRun({ symbols: 1, seed: 1, rate: 250, bars: 23 });
  const instrument = feedSchedule(loadDataset(), plan).instruments[0]!;
  for (const number of upTo(3)) {
    const bars = [{ ...instrument.bar(number), dueAt: 0 }];
    await mesh.publish(Bars, { kind: "bars", feed: "index", shard: 0, number, bars });
  }
  await feed.prepare(plan);
  feed.start!(0);
  await expect.poll(() => seen.at(-1)).toBe("end");
  expect([seen, errors]).toEqual([[...upTo(23), "end"], []]);
});
