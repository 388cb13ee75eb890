import { spawnSync } from "node:child_process";
import type { Settings } from "@plexus/crew";
import { startBroker, type StubRequest } from "@plexus/testing";
import { afterAll, describe, expect, test } from "vitest";
import { reportLines } from "../../../packages/cli/src/crew/report.ts";
import { crewProject } from "../../support/own-crew.ts";
import { sized } from "../../support/size.ts";
import { FRUIT, adding, calling, says, scriptOf, stepOf } from "./fixtures.ts";
import { LAYOUTS, type Layout } from "./layouts.ts";

const broker = await startBroker();
afterAll(() => broker[Symbol.asyncDispose]());

/** In CI the tests insist on their tools. */
function lacks(command: string): boolean {
  if (process.env["CI"] === "true" || spawnSync("sh", ["-c", command]).status === 0) return false;
  process.stderr.write(`SKIPPED: tests of the crew's verdict, as this fails: ${command}\n`);
  return true;
}

const lacksBubblewrap = lacks("bwrap --unshare-all --ro-bind / / --proc /proc true");
const RIGHT = (text: string): string => text.replace("w * h", "h * w");
const WRONG = (text: string): string => text.replace("w * h", "w + h");
const isReviewer = (request: StubRequest): boolean => says(request, "You are the reviewer");

/** One change of a layout's source, which the reviewer approves whatever it is. */
async function judged(layout: Layout, rule: typeof RIGHT, settings: Partial<Settings>) {
  const task = { title: "Change it", rules: { [layout.source]: rule } };
  await using project = await crewProject(layout.files, scriptOf(task));
  layout.install(project.root);
  const report = await project.run(broker, { settings: { ...settings, rounds: 0 } });
  expect(report.before[0]).toMatchObject({ status: "passed" });
  expect(report.reviews).toMatchObject([{ approved: true }]);
  return { report, review: project.server.calls.find(isReviewer)! };
}

const SANDBOXES = ["copy", "bubblewrap"] as const;

// In the short form a layout has its sound tests in one sandbox, and its stale ones in the other.
describe.each([
  ["TypeScript in a pnpm workspace", "copy", "bubblewrap"],
  ["Python with an editable install", "copy", "bubblewrap"],
  ["C with old build outputs", "bubblewrap", "copy"],
] as const)("for %s", (name, soundIn, staleIn) => {
  const layout = LAYOUTS[name];
  const lacksTools = layout.needs.some((tool) => lacks(`command -v ${tool}`));
  const skips = (sandbox: string) => lacksTools || (sandbox === "bubblewrap" && lacksBubblewrap);

  describe.each(sized([soundIn], [...SANDBOXES]))("in the sandbox %s", (sandbox) => {
    test.skipIf(skips(sandbox))(
      "a right change is ready, and a wrong one fails the tests",
      async () => {
        const right = await judged(layout, RIGHT, { ...layout.sound, sandbox });
        expect(right.report).toMatchObject({ outcome: "ready", notRun: [] });
        const wrong = await judged(layout, WRONG, { ...layout.sound, sandbox });
        expect(wrong.report).toMatchObject({
          outcome: "needs-work",
          tests: [{ status: "failed" }],
        });
      },
    );
  });

  describe.each(sized([staleIn], [...SANDBOXES]))("in the sandbox %s", (sandbox) => {
    test.skipIf(skips(sandbox))(
      "tests that pass on a copy of the old code make nothing ready",
      async () => {
        const { report, review } = await judged(layout, WRONG, { ...layout.stale, sandbox });
        expect(report).toMatchObject({ outcome: "needs-work", notRun: [layout.source] });
        expect(report.tests.filter(({ status }) => status !== "passed")).toEqual([]);
        expect(says(review, `proves nothing about ${layout.source}`)).toBe(true);
        expect(reportLines(report, "", true).join("\n")).toMatch(
          new RegExp(`Not run.* ${layout.source}`),
        );
      },
    );
  });
});

test.skipIf(lacks("command -v cc && command -v make"))(
  "a deleted source whose object file keeps the build green is not ready",
  async () => {
    const layout = LAYOUTS["C with old build outputs"];
    const { report } = await judged(layout, () => "", layout.sound);
    expect(report).toMatchObject({
      outcome: "needs-work",
      tests: [{ status: "passed" }],
      notRun: ["area.c"],
    });
  },
);

test("what an agent's trial has left in the dependencies does not reach the verdict", async () => {
  const files = { ...FRUIT, ".gitignore": "vendor\n", "vendor/dep.txt": "" };
  await using project = await crewProject(files, scriptOf(adding("kiwi")));
  const work = [
    calling("write_file", { path: "patch", content: "x" }),
    calling("run_tests", {}),
    calling("delete_file", { path: "patch" }),
    calling("write_file", { path: "needs-patch", content: "x" }),
    calling("commit", { message: "Rely on a patch" }),
  ];
  project.server.always((request) =>
    says(request, "Your task")
      ? (work[stepOf(request) - 1] ?? { kind: "reply", text: "Done." })
      : project.answer(request),
  );
  const check = "cp patch vendor; test ! -e needs-patch -o -e vendor/patch";
  expect(
    await project.run(broker, { settings: { test: [check], sandbox: "copy", rounds: 0 } }),
  ).toMatchObject({ outcome: "needs-work", tests: [{ status: "failed" }] });
});

describe("the reviewer", () => {
  const rows = Array.from({ length: 5_000 }, (_, n) => `row ${n} of the table`);

  test.each([
    ["a long context", Infinity],
    ["a short context", 40_000],
  ])("with %s reads all of a long diff, and one part's objection counts", async (_, context) => {
    await using project = await crewProject(FRUIT, scriptOf(adding("kiwi")));
    const work = [
      calling(
        "write_file",
        { path: "a.csv", content: rows.join("\n") },
        { path: "c.txt", content: `${"🍋".repeat(35_000)}end of the line` },
      ),
      calling("commit", { message: "Add tables" }),
    ];
    const read: string[] = [];
    project.server.always((request) => {
      if (says(request, "Your task"))
        return work[stepOf(request) - 1] ?? { kind: "reply", text: "Done." };
      if (!isReviewer(request)) return project.answer(request);
      const text = request.messages.map((message) => message.text).join("\n");
      if (text.length > context)
        return { kind: "status", status: 400, message: "prompt is too long" };
      read.push(text);
      return text.includes("+row 4000 ")
        ? calling("submit", { approved: false, summary: "No.", problems: ["Row 4000 is wrong."] })
        : project.answer(request);
    });
    const report = await project.run(broker, { settings: { rounds: 0 } });
    const all = read.join("\n");
    expect(all.match(/(?<=^\+)row .*/gm)).toEqual(rows);
    expect(all.match(/🍋/gu)).toHaveLength(35_000);
    expect(all).toContain("end of the line");
    expect(read.at(-1)).toContain("You said of part 1");
    expect(report).toMatchObject({
      outcome: "needs-work",
      reviews: [{ approved: false, problems: ["Row 4000 is wrong."], parts: read.length }],
    });
    expect(reportLines(report, "", true).join("\n")).toContain(
      `read whole in ${read.length} parts`,
    );
  });
});

test("what is withheld or cut is told to the model and to the person", async () => {
  const files = { ...FRUIT, "art/icon.ico": new Uint8Array([0, 1]), "tls/site.pem": "synthetic" };
  await using project = await crewProject(files, scriptOf(adding("kiwi")));
  const toolCalls = [
    { name: "read_file", input: { path: "./art/icon.ico" } },
    { name: "list_files", input: { path: "art" } },
    { name: "search_files", input: { text: "x", path: "*.{pem,crt}" } },
  ];
  project.server.always((request) => {
    if (says(request, "You are the planner") && stepOf(request) === 1)
      return { kind: "reply", toolCalls };
    if (!says(request, "Your task")) return project.answer(request);
    return stepOf(request) === 1
      ? calling("delete_file", { path: "tls/site.pem" })
      : { kind: "reply", text: "No change: it is withheld." };
  });
  const report = await project.run(broker, {
    settings: { test: ["yes | head -c 20000; false"], rounds: 0 },
  });
  const told = JSON.stringify(project.server.calls.map(({ body }) => body));
  expect(told).not.toContain("There is no");
  for (const text of [
    "art/icon.ico exists, but is withheld (no text in UTF-8)",
    "tls/site.pem exists, but is withheld (named like a secret)",
    "withheld from you: art/icon.ico",
    "withheld from you: tls/site.pem",
    "12000 characters left out",
  ])
    expect(told).toContain(text);
  expect(reportLines(report, "", true).join("\n")).toMatch(
    /Withheld.*site\.pem.*icon\.ico.*\n.*by planner: art\/icon\.ico.*\n.*by implementer-1: tls\/site\.pem/,
  );
});
