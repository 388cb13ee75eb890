import { decodeEvents } from "@plexus/workflow";
import { beforeAll, describe, expect, it } from "vitest";
import type { WritePoint } from "../../../../test/support/memory-log.ts";
import type { MemoryTurns } from "../../../../test/support/memory-turns.ts";
import { SCENARIOS, outlineOf, type Scenario } from "../../../../test/support/turn-scenarios.ts";
import { WatchedShop, type Execution } from "../../../../test/support/watched-shop.ts";
import { PAUSE } from "../log/deferred.ts";
import { visible } from "../log/protocol/frames.ts";

/** Called before and after each write, and as each model call, tool, rule or check begins. */
type Interruption = (chat: MemoryTurns, point?: WritePoint) => unknown;

/** Plays a scenario, and checks the rules that hold however its owners are interrupted. */
async function play(scenario: Scenario, interrupt?: Interruption) {
  await using shop = new WatchedShop(scenario.options);
  const { chat, executions } = shop;
  const { log } = chat;
  const points: (WritePoint | undefined)[] = [];
  const reach = (point?: WritePoint): void => {
    points.push(point);
    void interrupt?.(chat, point);
  };
  log.onWrite = shop.onExecution = reach;
  await scenario.play(shop);
  await chat.rest();

  expect(outlineOf(chat.entries())).toBe(scenario.outline);
  expect(shop.violations).toEqual([]);
  const stored = log.recorded.flatMap(visible);
  const published = chat.frames.flatMap((frame) => ("entries" in frame && frame.entries) || []);
  const eventAt = (at: number) => stored.find(({ position }) => position === at)?.event;
  for (const { event, position } of published) expect(event).toEqual(eventAt(position));

  const { messages, summary, questions, waiting, turn, lessons = [] } = await chat.state();
  expect([turn, waiting, questions]).toEqual([undefined, [], []]);
  const { records } = await log.read(log.thread, { whole: true });
  const end = {
    // A reference names the position of its file, which take-overs move.
    messages: JSON.stringify(messages, (key, value: unknown) => (key === "at" ? 0 : value)),
    omitted: lessons.map(({ omitted }) => omitted),
    tokens: chat.entries("turn-end").map((one) => [one.inputTokens, one.outputTokens]),
    executed: new Set(executions.map(({ what }) => what)),
    keys: keysOf(executions).size,
    oldest: [...decodeEvents(records)][0]?.event.type,
    standing: log.standing,
    summary,
  };
  const lost = chat.entries("takeover").filter((one) => one.lost).length;
  return { end, executions, lost, published, stored, points, repeats: log.repeats };
}

function keysOf(executions: readonly Execution[]): Set<string> {
  return new Set(executions.flatMap(({ key }) => key ?? []));
}

type Run = Awaited<ReturnType<typeof play>>;

/** Plays a scenario once for each point of the undisturbed run, with the owner interrupted there. */
async function atEachPoint(
  scenario: Scenario,
  calm: Run,
  how: "crash" | "leave",
  check: (run: Run) => void,
): Promise<void> {
  for (const [index, point] of calm.points.entries()) {
    // A crash during an effect leaves the log of a crash before the next write. A drain lets the running write finish.
    if (how === "crash" ? point === undefined : point?.when === "after") continue;
    let reached = 0;
    try {
      check(await play(scenario, (chat) => reached++ === index && chat[how]()));
      expect(reached).toBeGreaterThan(index);
    } catch (cause) {
      throw new Error(`Interrupted at point ${index}: ${JSON.stringify(point)}`, { cause });
    }
  }
}

/** A drain does not record a provider's refusal, so the next owner sends that request again. */
function acceptedIn({ executions }: Run, { options }: Scenario): number {
  return executions.filter(({ what }) => !options?.refuses?.test(what)).length;
}

describe.each(Object.entries(SCENARIOS))("a conversation with %s", (_, scenario) => {
  let calm: Run;
  beforeAll(async () => void (calm = await play(scenario)));

  it("executes each effect under a key of its own, and tells readers every entry", () => {
    const { executions, published, stored } = calm;
    expect(keysOf(executions).size).toBe(executions.filter(({ key }) => key).length);
    expect(published.map(({ position }) => position)).toEqual(
      stored.map(({ position }) => position),
    );
  });

  it("ends alike after a crash before or after any write, and repeats only unrecorded effects, under their keys", async () => {
    await atEachPoint(scenario, calm, "crash", ({ end, executions, repeats }) => {
      expect(end).toEqual(calm.end);
      const unreported = repeats.length > 0 ? 0 : executions.length - calm.executions.length;
      expect(unreported).toBe(0);
    });
  });

  it("ends alike if every owner dies after its first progress", async () => {
    const { end, lost } = await play(scenario, (chat, point) => {
      const last = chat.entries().findLast((one) => !PAUSE.in(one));
      if (point?.when === "after" && last?.type !== "takeover") chat.crash();
    });
    expect(end).toEqual(calm.end);
    expect(lost).toBeGreaterThan(0);
  });

  it("ends alike after a drain during any write or effect, and repeats no work that has succeeded", async () => {
    await atEachPoint(scenario, calm, "leave", (run) => {
      expect(run.end).toEqual(calm.end);
      expect(acceptedIn(run, scenario)).toBe(acceptedIn(calm, scenario));
      expect([run.lost, run.repeats]).toEqual([0, []]);
    });
  });
});
