import { expect, test } from "vitest";
import { useDesk } from "../../features/replay/desk-replays.ts";
import type { Job } from "../../features/replay/desk.ts";
import { upTo } from "../../support/mesh.ts";
import { sized } from "../../support/size.ts";
import { DATA_FOLDER, recordedConversations } from "./data.ts";

const { record, replay } = useDesk();
const SLOW = { timeout: 1_800_000 };

/** One event for each conversation that has tool calls. */
function recordedJobs(): Job[] {
  return recordedConversations()
    .map((messages, id): Job => {
      const steps = messages.map(({ tool_calls: calls }, at) =>
        (calls ?? []).map(({ function: { name, arguments: input } }, index) => ({
          name,
          input: JSON.parse(input) as Record<string, unknown>,
          output: messages[at + 1 + index]?.content ?? "",
        })),
      );
      return { id: String(id), form: "durable", steps: steps.filter((one) => one.length > 0) };
    })
    .filter(({ steps }) => steps.length > 0);
}

test.runIf(DATA_FOLDER)(
  "a listener's replay finds each change to recorded calls",
  SLOW,
  async () => {
    const jobs = recordedJobs().slice(0, sized(10, Infinity));
    await record(jobs);
    expect(await replay({})).toMatchObject({
      code: 0,
      counts: { replayed: jobs.length, changed: 0 },
    });
    const paying = jobs.filter(({ steps }) => JSON.stringify(steps).includes('"amount":'));
    for (const [change, finding, { length }] of [
      ["tool", /^added call escalate in place of \w+$/, jobs],
      ["amount", /^input call \S+\.amount$/, paying],
      ["dropped", /^dropped call \w+$/, jobs],
      ["added", /^added call escalate$/, jobs],
    ] as const) {
      const { verdict, found } = await replay({ "*": change });
      expect(verdict).toBe("changed");
      expect(Object.values(found)).toEqual(
        Array.from({ length }, () => expect.stringMatching(finding)),
      );
    }
    console.log(
      `${jobs.length} events, ${jobs.flatMap(({ steps }) => steps.flat()).length} calls, ${paying.length} with an amount`,
    );
  },
);

test.runIf(DATA_FOLDER && sized(false, true))(
  "at most 5 of 100 unchanged replays raise an alarm",
  SLOW,
  async () => {
    await record(recordedJobs().slice(0, 12));
    let alarms = 0;
    for (const round of upTo(100))
      alarms += Number((await replay({}, round % 2 ? ["--noise"] : [])).code !== 0);
    console.log(`${alarms} of 100 replays have raised an alarm`);
    expect(alarms).toBeLessThanOrEqual(5);
  },
);
