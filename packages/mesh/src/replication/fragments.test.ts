import { expect, test } from "vitest";
import { Reassembly, type Fragment } from "./fragments.ts";

const bytes = new Uint8Array(1024 * 1024);
const half = (from: string, id: string, index: number): Fragment => ({
  type: "fragment",
  from,
  signature: "",
  id,
  index,
  of: 2,
  bytes,
});

test("a member that never finishes its messages loses them, and not those of others", () => {
  const reassembly = new Reassembly();
  reassembly.add(half("honest", "0", 0));
  for (let id = 0; id < 20; id++) reassembly.add(half("liar", String(id), 0));
  expect(reassembly.add(half("liar", "0", 1))?.length).toBeUndefined();
  expect(reassembly.add(half("honest", "0", 1))?.length).toBe(2 * bytes.length);
});
