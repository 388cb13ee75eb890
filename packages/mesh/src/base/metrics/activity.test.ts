import { FrameWriter, KINDS, readFrame } from "@plexus/core";
import { expect, onTestFinished, test, vi } from "vitest";
import { Activity, Work } from "./activity.ts";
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

test("an instance counts its work by minute, once, and forgets it after an hour", () => {
  const clock = vi.spyOn(Date, "now");
  onTestFinished(() => clock.mockRestore());
  const activity = new Activity();
  const work = (minute: number, failed: boolean): void => {
    clock.mockReturnValue(minute * 60_000);
    activity.of("task").of("sync").add(1, failed, 0);
  };
  for (const [minute, failed] of [
    [100, true],
    [100, false],
    [130, false],
  ] as const) {
    work(minute, failed);
    activity.turn();
  }
  work(130, true);
  expect(activity.minutes()).toEqual([
    [100, 2, 1],
    [130, 2, 1],
  ]);
  activity.turn();
  clock.mockReturnValue(160 * 60_000);
  expect(activity.minutes()).toEqual([[130, 2, 1]]);
});
