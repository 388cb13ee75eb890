import { expect, test } from "vitest";
import { createAssigner } from "./assignment.ts";
import { canaryWeights } from "./canary-weights.ts";

const hosts = (version: string, length: number) =>
  Array.from({ length }, (_, n) => ({ id: `${version}-${n}`, version, weight: 1 + (n % 3) }));

test.each([
  [1, 1],
  [2, 30],
  [90, 3],
])(
  "beside %i hosts, a canary of %i hosts owns its share, and keeps it as it grows",
  (old, next) => {
    const members = [...hosts("old", old), ...hosts("next", next)];
    let owners = createAssigner(members, 64)([]);
    let before: number[] = [];
    const counts = [0, 0.001, 0.05, 0.5, 0.999, 1].map((share) => {
      owners = createAssigner(canaryWeights(members, { version: "next", share }, 64), 64)(owners);
      const own = [...owners.keys()].filter((partition) => owners[partition]!.startsWith("next"));
      expect(own).toEqual(expect.arrayContaining(before));
      return (before = own).length;
    });
    expect(counts).toEqual([0, 1, 3, 32, 63, 64]);
  },
);
