import { expect, test } from "vitest";
import type { RecordMarks } from "../../transport/stores/registry-store.ts";
import { Heartbeats, type Heartbeat } from "./heartbeats.ts";

function reader() {
  const applied: string[] = [];
  const heard: Heartbeat[] = [];
  const heartbeats = new Heartbeats({
    isOwn: () => true,
    apply: ({ type, key }) => void applied.push(`${type} ${key}`),
  });
  heartbeats.watch((heartbeat) => void heard.push(heartbeat));
  const put = (revision: number, key: string, marks: RecordMarks) =>
    heartbeats.handle({ type: "put", key, value: new Uint8Array(1), revision, ...marks });
  return { heartbeats, put, applied, heard };
}

const beat = { heartbeat: { sentMs: 1, serials: ["2", "3"] } };

test("a dependent record counts only while its anchor is there", () => {
  const { heartbeats, put, applied } = reader();
  put(1, "till.p-2", { anchor: "shop.p-1" });
  expect(applied).toEqual([]);
  put(2, "shop.p-1", beat);
  heartbeats.tick(Infinity);
  expect(applied.splice(0)).toEqual(["put shop.p-1", "put till.p-2"]);
  heartbeats.handle({ type: "died", key: "shop.p-1", revision: 3 });
  heartbeats.tick(Infinity);
  expect(applied).toEqual(["died shop.p-1", "expired till.p-2"]);
});

test("a heartbeat extends the leases only of instances that it lists and that name it", () => {
  const { put, heard } = reader();
  put(1, "till.p-2", { anchor: "shop.p-1" });
  put(2, "safe.p-3", {});
  put(3, "door.p-4", { anchor: "shop.p-1" });
  put(4, "shop.p-1", beat);
  expect(heard).toMatchObject([{ instances: [{ agent: "till", instance: "p-2" }] }]);
});

test("a skipped revision may have been a heartbeat, so the watch is complete only from then on", () => {
  const { put, heard } = reader();
  for (const revision of [1, 2, 4]) put(revision, "shop.p-1", beat);
  const [first, second, third] = heard.map(({ own }) => own!.completeSinceMs);
  expect(second).toBe(first);
  expect(third).toBeGreaterThan(first!);
});
