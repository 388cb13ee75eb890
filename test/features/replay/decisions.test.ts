import { startModelServer } from "@plexus/testing";
import { expect, test } from "vitest";
import { useDesk } from "./desk-replays.ts";
import type { Job } from "./desk.ts";

const { record, run, replay } = useDesk();
const SLOW = { timeout: 120_000 };
const FIND = { name: "find", input: { order: "a" }, output: "open" };
const PAY = { name: "pay", input: { amount: 5 }, output: "paid" };

function job(
  id: string,
  form: Job["form"] = "durable",
  steps: Job["steps"] = [[FIND], [PAY]],
): Job {
  return { id, form, steps };
}

test(
  "a durable loop gets its recorded results, and any other call is the finding",
  SLOW,
  async () => {
    const expected = {
      tool: "added call escalate in place of pay",
      amount: "input call pay.amount",
      dropped: "dropped call find",
      added: "added call escalate",
      twice: "added call pay",
      unguarded: "dropped ask before pay",
      guarded: "added ask before find",
    };
    const ids = [...Object.keys(expected), "together", "same"];
    await record(ids.map((id) => job(id)));
    const { found, ...report } = await replay(Object.fromEntries(ids.map((id) => [id, id])));
    expect(found).toEqual(expected);
    expect(report).toMatchObject({
      code: 1,
      verdict: "changed",
      counts: { unjudged: 2 },
      unmeasured: [],
    });
  },
);

test(
  "a loop inside one effect ends at its first tool, also in the runs for --noise",
  SLOW,
  async () => {
    const forms = ["single", "generate", "stream"] as const;
    await record([
      ...forms.map((one) => job(one, one)),
      job("asks", "single", [[PAY]]),
      job("none", "single"),
    ]);
    const { verdict, reasons, counts, found } = await replay({ none: "none" }, ["--noise"]);
    expect([verdict, counts.failed]).toEqual(["incomplete", 4]);
    for (const why of Object.keys(reasons.failed)) expect(why).toContain("effects: context, key");
    expect(found["none"]).toContain("toolCalls[].name (missing)");
  },
);

test("another client's result is compared, and its cost is not called $0", SLOW, async () => {
  await record([job("a", "foreign"), job("b", "foreign")]);
  const { code, stdout, stderr } = await run({ a: "spam" });
  expect(code).toBe(1);
  expect(stderr).toContain("really run, with all that is in them: ask.");
  expect(stdout).toContain("Other value: run ask: result.label (1 event)");
  expect(stdout).toContain("1 of 2 events changed");
  expect(stdout).toContain("Spent: not measured");
});

test.for(["durable", "stream"] as const)(
  "no provider hears of MCP servers: %s",
  SLOW,
  async (form) => {
    await record([job("a", form)]);
    const { code, stderr } = await run({ a: "mcp" });
    expect([code, stderr]).toEqual([2, expect.stringContaining("the tools of mcpServers")]);
  },
);

test("a judge reads each pair of texts once", SLOW, async () => {
  await record([job("a")]);
  await using judge = await startModelServer();
  const env = { PLEXUS_LLM_BASE_URL: judge.url, PLEXUS_LLM_MODEL: "stub" };
  judge.always({ kind: "reply", json: { reason: "It is rude.", pass: false } });
  expect(await replay({}, ["--judge", "stub"], env)).toMatchObject({
    code: 1,
    found: { a: "answer run ask: result.text,answer emit replies: value" },
  });
  judge.always({ kind: "reply", json: { reason: "It says the same.", pass: true } });
  expect(await replay({}, ["--judge", "stub"], env)).toMatchObject({ verdict: "unchanged" });
  expect(judge.count).toBe(2);
});

test("no event and no program waits for a write that was dropped", SLOW, async () => {
  await record(["a", "b", "c", "d", "e", "f"].map((id) => job(id)));
  const { reasons } = await replay({ "*": "state", d: "keys", e: "keys", f: "" });
  expect(Object.entries(reasons.failed).toSorted(([, a], [, b]) => a - b)).toEqual([
    [expect.stringContaining("keys() of state settings"), 2],
    [expect.stringContaining("which a replay cannot create"), 3],
  ]);
  expect(reasons.caveats).toEqual({ "state settings, which was read as it is today": 1 });
  const { code, stderr } = await run({ "*": "early" });
  expect([code, stderr]).toEqual([2, expect.stringContaining("Move that after mesh.host()")]);
});

test("a result that does not fit its effect's new schema is a change", SLOW, async () => {
  await record([{ id: "a", form: "foreign", steps: [] }]);
  const { stdout, code } = await run({ a: "schema" });
  expect(stdout).toContain("INVALID_OUTPUT");
  expect(code).toBe(1);
});
