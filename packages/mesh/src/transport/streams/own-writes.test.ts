import { expect, it } from "vitest";
import { OwnWrites } from "./own-writes.ts";

it("own writes stand for the stream only while no sequence is missing, and while they are small", () => {
  const own = new OwnWrites();
  const note = (sequence: number, entity = "a", size = 1) =>
    own.note(entity, "subject", sequence, new Uint8Array(size));
  const expectNothing = (after: number) =>
    expect(own.take("a", after)).toEqual({ messages: [], upTo: after });
  note(10);
  expectNothing(9);
  note(11);
  note(12);
  note(13, "b");
  expect(own.take("a", 11)).toMatchObject({ messages: [{ sequence: 12 }], upTo: 13 });
  note(14);
  expectNothing(11); // the reader starts again before the kept writes
  note(16);
  expectNothing(14);
  note(17, "a", 3_000_000);
  expectNothing(16);
});
