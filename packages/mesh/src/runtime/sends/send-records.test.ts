import { expect, test, vi } from "vitest";
import { SendRecords } from "./send-records.ts";

const unused = () => Promise.reject(new Error("A retry with equal sends stores nothing."));

test("a retry that sends to many targets lists its records once, and not once for each", async () => {
  const groups = Array.from({ length: 100 }, (_, at) => `target${at}`);
  const earlier = new Map(
    groups.map((id) => [`#follow-up ${id} 1`, { value: () => ({ id, at: 0, value: "equal" }) }]),
  );
  const listing = vi.spyOn(earlier, "keys");
  const records = new SendRecords({ write: unused, keepFirst: unused }, earlier, () => "new");
  for (const group of groups)
    expect((await records.claim({ group, content: { value: "equal" } }))?.intent.id).toBe(group);
  expect(listing).toHaveBeenCalledOnce();
});
