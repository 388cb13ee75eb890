import { canceledError, resolveRetry } from "@plexus/core";
import { expect, onTestFinished, test } from "vitest";
import { gate, useMeshes } from "../../../../../test/support/mesh.ts";
import { keyHold } from "../../base/drain-limits.ts";
import { sessionOf } from "../../session-of.ts";
import { HeldItem, heldExecutor, type HeldHost } from "./held-item.ts";

const meshes = useMeshes();

test("a drain ends if another process takes the work of a canceled handler that never ends", async () => {
  const { ms } = keyHold;
  keyHold.ms = 100;
  onTestFinished(() => void (keyHold.ms = ms));
  const begun = gate();
  let isTaken = false;
  const host: HeldHost = {
    runtime: sessionOf(await meshes.join()).requireOpen(),
    kind: "follower",
    owner: "diary.reader",
    source: "journal:diary",
    isStored: true,
    retry: resolveRetry(undefined),
    stopping: new AbortController().signal,
    handler(_input, { signal }) {
      signal.addEventListener("abort", () => (isTaken = true));
      begun.open();
      return gate().opened;
    },
  };
  class TakenItem extends HeldItem {
    override get released(): boolean {
      return isTaken;
    }

    giveUp = async () => this.complete();
  }
  const item = new TakenItem(host, {
    key: "key",
    name: "1",
    sequence: 1,
    isInherited: false,
    title: "event 1",
    fields: {},
    message: { id: "1", sender: "test", trace: undefined, lineage: undefined, depth: 0 },
    input: null,
    count: undefined,
  });
  const executor = heldExecutor(host, true);
  const idle = item.untilEnded(executor);
  await begun.opened;
  const limits = { workMs: 1, effectsMs: 1 };
  expect(await executor.drain(canceledError("The host stops."), limits, idle)).toBe(false);
  expect(executor.held).toBeUndefined();
});
