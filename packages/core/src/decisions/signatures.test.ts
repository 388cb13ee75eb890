import { expect, test } from "vitest";
import { isSigned, newSigner, signTogether } from "./signatures.ts";

test("records that share a signature hold alone, and only as they are", () => {
  const records = signTogether(
    newSigner(),
    [1, 2].map((at) => ({ kind: "ballot", at })),
  );
  expect(records.map((one) => isSigned(one, undefined))).toEqual([true, true]);
  const [first, second] = [records[0]!, records[1]!];
  const [shared, , other] = first.signature.split(".");
  const changes = [
    { at: 3 },
    { signer: newSigner().name },
    { signature: second.signature },
    { signature: shared! },
    { signature: `${first.signature}.` },
    { signature: second.signature + other! },
  ];
  expect(changes.filter((change) => isSigned({ ...first, ...change }, undefined))).toEqual([]);
});
