import { RECORDS } from "@plexus/core";
import type { Execution, PastTask } from "@plexus/mesh";
import { expect, test } from "vitest";
import { eventAspects } from "../../../packages/cli/src/replay/comparing/event-difference.ts";
import { EventFindings } from "../../../packages/cli/src/replay/event-findings.ts";
import { verdictOf } from "../../../packages/cli/src/replay/report.ts";
import { recordedExecution } from "../../../packages/mesh/src/replay/actions.ts";

const task = { event: {}, outcome: { value: null }, startedAt: 0, endedAt: 0 } as PastTask;

function hashed(value: string): Execution {
  const log = {
    name: RECORDS.sendLog,
    origin: undefined,
    value: () => [{ name: "command a.b", target: "", value }],
  };
  return recordedExecution({ ...task, records: [log] }, []);
}

function failed(message: string): Execution {
  return { actions: [], error: { code: "AGENT_FAILED", message }, startedAt: 0, endedAt: 0 };
}

test.for([
  ["fails again", failed],
  ["sends a value whose hash is new each time", hashed],
] as const)("an event whose handler %s is not called unchanged", ([, execute]) => {
  using findings = new EventFindings();
  const [recorded, candidate] = [execute("a"), execute("b")];
  const random = eventAspects(execute("c"), candidate);
  findings.add(task, { recorded, candidate, random, aspects: [] });
  expect(findings.summary().counts).toMatchObject({ same: 0, skipped: 1 });
});

test.for([
  [true, "incomplete"],
  [false, "unchanged"],
] as const)("beside an equal event, a skipped one with missed: %s is %s", ([missed, verdict]) => {
  using findings = new EventFindings();
  findings.add(task, { recorded: hashed("a"), candidate: hashed("a"), random: [], aspects: [] });
  findings.addUnasked({ is: "skipped", why: "", missed });
  expect(verdictOf({ ...findings.summary(), stopped: null })).toBe(verdict);
});
