import { FrameWriter, KINDS, readFrame } from "@plexus/core";
import { expect, test } from "vitest";
import { Work } from "./activity.ts";
import { SLOTS } from "./tally.ts";

test("ever new senders take bounded room, and idle ones make way", () => {
  const work = new Work();
  const writer = new FrameWriter();
  const send = (sender: string): void => {
    writer.write({
      kind: KINDS.request,
      id: "1",
      sender,
      name: "",
      sentAt: 0,
      payload: Buffer.of(),
    });
    readFrame(writer.take(), (envelope) => work.arrived(envelope, 1));
  };
  for (let n = 0; n < 2_000; n++) send(`job${n}-abcdef`);
  expect([work.sources.size, work.sources.get("(others)")!.over("minute")[0]]).toEqual([65, 1_936]);
  for (let n = 0; n <= SLOTS; n++) work.turn();
  for (const sender of ["late-abcdef", "late-uvwxyz", "no name"]) send(sender);
  expect([...work.sources.keys()]).toEqual(["late", "(others)"]);
});
