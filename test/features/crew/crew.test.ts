import { chmodSync, mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { createRepository, openRepository, type scriptedModel } from "@plexus/crew";
import { startBroker, type StubBehaviour, type StubRequest } from "@plexus/testing";
import { afterAll, describe, expect, test } from "vitest";
import { crewTrial } from "../../chaos/crew/campaign.ts";
import { crewProject, fingerprint, gitIn } from "../../support/own-crew.ts";
import { FRUIT, adding, calling, says, scriptOf, stepOf } from "./fixtures.ts";

const broker = await startBroker();
afterAll(() => broker[Symbol.asyncDispose]());

/** Answers so that neither the agent that adds kiwi nor the other one commits before both have edited. */
function overlapping(answerTo: ReturnType<typeof scriptedModel>) {
  const edited = new Set<boolean>();
  return (request: StubRequest): StubBehaviour => {
    const answer = answerTo(request);
    if (answer.toolCalls?.[0]?.name !== "commit") return answer;
    if (edited.add(says(request, "Your task: Add kiwi")).size === 2) return answer;
    const toolCalls = [{ name: "read_file", input: { path: "list.txt" } }];
    return { kind: "reply", toolCalls, latencyMs: 500 }; // slowly, because its steps are counted
  };
}

describe("in a person's repository, a crew", () => {
  test("adds a branch and nothing else, whatever is there and whatever the model names", async () => {
    const files = {
      "app/list.txt": "fruit: fig\r\nend\r\n",
      "app/rün me.sh": "# fruit:\n",
      "app/old.txt": "old\n",
      "app/logo.png": new Uint8Array([137, 0, 1]),
      "app/big.txt": "x".repeat(600_000),
      "app/.env": "KEY=keep it quiet-committed\n",
      "app/local.json": "keep it quiet-ignored\n",
      ".gitignore": "local.json\n",
    };
    const removing = { title: "Remove old", rules: { "old.txt": () => "" } };
    await using project = await crewProject(
      files,
      scriptOf(adding("kiwi"), adding("lime", "rün me.sh"), removing, {
        title: "Stray",
        rules: {},
      }),
    );
    const { root, git, server } = project;
    chmodSync(join(root, "app/rün me.sh"), 0o755);
    symlinkSync("sub", join(root, "app/link"));
    await createRepository(join(root, "app/sub"), { "inner.txt": "inner\n" });
    git("add", "-A");
    git("commit", "-m", "More");
    git("branch", "crew/do-it");
    git("checkout", "--detach");
    writeFileSync(join(root, "app/list.txt"), "keep it quiet-staged\n");
    git("add", "-A");
    writeFileSync(join(root, "app/list.txt"), "keep it quiet-dirty\n");
    mkdirSync(join(root, ".git/hooks"), { recursive: true });
    writeFileSync(join(root, ".git/hooks/reference-transaction"), "#!/bin/sh\ntouch hooked\n", {
      mode: 0o755,
    });
    const paths = [
      "../out.txt",
      join(root, "out.txt"),
      ".git/config",
      "link/out.txt",
      "./link",
      "sub/x",
      "LOGO.png",
      "big.txt",
      ".env",
      "local.json",
    ];
    const stray = [
      calling("read_file", ...paths.map((path) => ({ path }))),
      calling("write_file", ...paths.map((path) => ({ path, content: "x" }))),
      calling("move_file", ...paths.map((to) => ({ path: "list.txt", to }))),
      calling("commit", { message: "Stray" }),
    ];
    server.always(
      (request) =>
        (says(request, "Your task: Stray") && stray[stepOf(request) - 1]) ||
        project.answer(request),
    );
    const before = fingerprint(root);

    const report = await project.run(broker, {
      repository: await openRepository(join(root, "app")),
      settings: {
        test: [
          "test -x r*.sh -a -L link -a -f sub/inner.txt -a -f logo.png -a -f ../.gitignore -a ! -e local.json",
        ],
      },
    });

    expect(report).toMatchObject({
      outcome: "ready",
      branch: "crew/do-it-2",
      withheld: 5,
      uncommitted: ["app/list.txt"],
    });
    expect(fingerprint(root)).toEqual(before);
    expect(git("rev-parse", "crew/do-it")).toBe(git("rev-parse", "HEAD"));
    expect(git("diff", "--name-status", "-z", "HEAD", "crew/do-it-2")).toBe(
      "M\0app/list.txt\0D\0app/old.txt\0M\0app/rün me.sh\0",
    );
    expect(git("show", "crew/do-it-2:app/list.txt")).toBe("fruit: kiwi fig\r\nend\r\n");
    expect(git("ls-tree", "crew/do-it-2", "app/rün me.sh")).toMatch(/^100755/);
    expect(
      git("log", "--format=%(trailers:key=Plexus-Crew,valueonly,separator=): %s", "..crew/do-it-2")
        .trim()
        .split("\n")
        .toSorted(),
    ).toEqual(["implementer-1: Add kiwi", "implementer-2: Add lime", "implementer-3: Remove old"]);
    expect(JSON.stringify(server.calls)).not.toContain("keep it quiet");
    git("fsck", "--strict");
  });

  test("refuses what cannot work before it asks a model", async () => {
    await using project = await crewProject(FRUIT, scriptOf());
    await expect(openRepository(join(project.home, "none"))).rejects.toThrow("is no folder");
    await expect(openRepository(project.home)).rejects.toThrow("git init");
    gitIn(project.home, "init", "empty");
    await expect(openRepository(join(project.home, "empty"))).rejects.toThrow("has no commit");
    await expect(project.run(broker, { settings: { branch: "main" } })).rejects.toThrow("exists");
    await expect(project.run(broker, { settings: { usd: 1 } })).rejects.toThrow("is unknown");
    expect(project.server.count).toBe(0);
  });
});

describe("a crew", () => {
  test("refuses a merge that drops a side, and reports what would have been lost", async () => {
    await using project = await crewProject(FRUIT, scriptOf(adding("kiwi"), adding("lime")));
    const answer = overlapping(project.answer);
    project.server.always((request) =>
      says(request, "<theirs>")
        ? { kind: "reply", json: { text: "fruit: fig\n" } }
        : answer(request),
    );
    const tree = join(project.home, "worktree");
    project.git("worktree", "add", tree);
    const { conflicts, commits } = await project.run(broker, {
      repository: await openRepository(tree),
      settings: { test: ["grep fig list.txt"] },
    });
    expect(project.git("show", "crew/do-it:list.txt")).toMatch(
      /^fruit: (kiwi lime|lime kiwi) fig\n$/,
    );
    const sample = ["-fruit: fig", `+fruit: ${commits[0]!.message.slice(4)} fig`];
    expect(conflicts).toMatchObject([
      {
        path: "list.txt",
        others: [commits[0]!.agent],
        decision: "theirs",
        wouldLose: { lines: 2, sample },
      },
    ]);
  });

  test("repairs for the tester and the reviewer, marks the old review, and calls no red branch ready", async () => {
    await using project = await crewProject(FRUIT, {
      ...scriptOf(adding("kiwy")),
      repair: (prompt) =>
        prompt.includes("lacks lime")
          ? adding("lime").rules
          : { "list.txt": (text) => text.replace("kiwy", "kiwi") },
    });
    project.server.always((request) => {
      if (!says(request, "You are the reviewer") || says(request, "+fruit: lime"))
        return project.answer(request);
      // This one talks instead of calling its tool.
      return request.tools.length > 0
        ? { kind: "reply", text: "Hm." }
        : {
            kind: "reply",
            json: { approved: false, summary: "No.", problems: ["It lacks lime."] },
          };
    });
    const report = await project.run(broker, {
      settings: { test: ["! grep kiwy list.txt"], check: ["false"] },
    });
    expect(report).toMatchObject({
      outcome: "needs-work",
      commits: [{ agent: "implementer-1" }, { agent: "repairer-1" }, { agent: "repairer-2" }],
      before: [{ status: "passed" }, { status: "failed" }],
      tests: [{ status: "passed", stale: false }, { status: "failed" }],
      reviews: [
        { approved: false, stale: true },
        { approved: true, stale: false },
      ],
    });
  });

  test("reminds an agent to commit, and reports one that does not", async () => {
    await using project = await crewProject(
      FRUIT,
      scriptOf(adding("kiwi"), { ...adding("lime"), after: [1, 2, 7] }),
    );
    project.server.always((request) => {
      const answer = project.answer(request);
      const heeds = says(request, "Your task: Add kiwi") && says(request, "unless you call commit");
      return answer.toolCalls?.[0]?.name === "commit" && !heeds
        ? { kind: "reply", text: "Done." }
        : answer;
    });
    expect(await project.run(broker)).toMatchObject({
      outcome: "needs-work",
      tasks: [{ state: "done" }, { state: "failed" }],
      commits: [{ message: "Add kiwi" }, { message: "Unfinished: Add lime" }],
    });
  });

  test.each([
    ["usd", { price: { input: 0, output: 10 }, usd: 0.65 }, { usd: 2 }],
    ["tokens", { tokens: 70_000 }, { tokens: 200_000 }],
  ])(
    "keeps a budget in %s over resumes, and goes on when it is raised",
    async (unit, tight, raised) => {
      await using project = await crewProject(
        FRUIT,
        scriptOf(adding("kiwi"), { ...adding("lime"), after: [1] }),
      );
      const { server, git } = project;
      server.always((request) => ({
        ...project.answer(request),
        usage: { inputTokens: 1, outputTokens: 9_999 },
      }));
      const stopped = {
        outcome: "stopped",
        stopped: { code: "BUDGET_EXCEEDED" },
        branch: "crew/do-it",
        spent: { tokens: 60_000 },
      };
      expect(await project.run(broker, { settings: { ...tight, maxTokens: 9_999 } })).toMatchObject(
        stopped,
      );
      expect(await project.run(broker)).toMatchObject(stopped);
      expect(server.count).toBe(6);
      // A branch that the person has checked out stays where it is.
      if (unit === "usd") git("checkout", "crew/do-it");
      const branch = unit === "usd" ? "crew/do-it-2" : "crew/do-it";
      expect(await project.run(broker, { settings: raised })).toMatchObject({
        outcome: "ready",
        branch,
        spent: { tokens: 100_000 },
      });
      expect(git("status", "--porcelain")).toBe("");
    },
  );

  test("keeps its time over resumes", async () => {
    await using project = await crewProject(FRUIT, scriptOf());
    project.server.always({ kind: "stall" });
    const late = { outcome: "stopped", stopped: { code: "DEADLINE_EXCEEDED" } };
    const first = await project.run(broker, { settings: { timeMs: 200 } });
    expect(first).toMatchObject(late);
    project.server.always(project.answer);
    expect(await project.run(broker)).toMatchObject({ ...late, spent: { ms: first.spent.ms } });
    expect(await project.run(broker, { settings: { timeMs: 60_000 } })).toMatchObject({
      outcome: "unchanged",
      branch: null,
    });
  });

  test("loses no edit of ten overlapping requests", async () => {
    expect(await crewTrial(20, 1, true)).toMatchObject({ outcome: "ready", green: true, lost: 0 });
  });

  test("without coordination loses one of two edits that overlap", async () => {
    await using project = await crewProject(FRUIT, scriptOf(adding("kiwi"), adding("lime")));
    project.server.always(overlapping(project.answer));
    await project.run(broker, { coordinated: false });
    expect(project.git("show", "crew/do-it:list.txt")).toMatch(/^fruit: (kiwi|lime) fig\n$/);
  });
});

describe.concurrent("a crew whose model", () => {
  test("sends lists as text, is cut off in a call, or only announces its work, gets it done", async () => {
    await using project = await crewProject(FRUIT, scriptOf(adding("kiwi"), adding("lime")));
    project.server.always((request) => {
      const answer = project.answer(request);
      const [call] = answer.toolCalls ?? [];
      if (call?.name === "submit") {
        if (stepOf(request) > 1) return { kind: "status", status: 400 };
        const { tasks } = call.input as { tasks?: unknown };
        const input = tasks ? { tasks: JSON.stringify(tasks) } : { approved: "true" };
        return calling("submit", { ...input, summary: "Fine." });
      }
      if (says(request, "Your task: Add kiwi") && !says(request, "was too long"))
        return { ...answer, finishReason: "length" };
      if (says(request, "Your task: Add lime") && !says(request, "changed no file"))
        return { kind: "reply", text: "I will add the lime now." };
      return answer;
    });
    expect(await project.run(broker)).toMatchObject({ outcome: "ready" });
    expect(project.git("show", "crew/do-it:list.txt")).toMatch(/kiwi lime|lime kiwi/);
  });

  test("never calls a tool says so, even if the reviewer approves", async () => {
    await using project = await crewProject(FRUIT, scriptOf(adding("kiwi")));
    project.server.always((request) =>
      says(request, "Your task") ? { kind: "reply", text: "Done." } : project.answer(request),
    );
    expect(await project.run(broker)).toMatchObject({
      outcome: "needs-work",
      tasks: [{ state: "failed", note: expect.stringContaining("Can this model call tools?") }],
    });
  });

  test("runs out of context goes on from a summary, with its edits; the script that it adds is executable", async () => {
    const files = { ...FRUIT, "long.txt": `${"x".repeat(99)}\n`.repeat(100) };
    await using project = await crewProject(files, scriptOf(adding("kiwi")));
    const reading = calling("read_file", { path: "long.txt" });
    const full: StubBehaviour = { kind: "status", status: 400, message: "prompt is too long" };
    const steps = [calling("write_file", { path: "new.sh", content: "#!/bin/sh\n" })];
    const ending = [calling("commit", { message: "Add a script" })];
    project.server.always((request) => {
      if (/You are the (planner|reviewer)/.test(request.messages[0]!.text))
        return project.answer(request);
      if (request.tools.length === 0)
        return { kind: "reply", json: { summary: "Has read long.txt.", decisions: [] } };
      if (JSON.stringify(request.messages).length > 40_000) return full;
      if (!says(request, "Has read long.txt.")) return steps.shift() ?? reading;
      return ending.shift() ?? { kind: "reply", text: "Done." };
    });
    const settings = { test: ["test ! -e new.sh || ./new.sh"] };
    expect(await project.run(broker, { settings })).toMatchObject({ outcome: "ready" });
    expect(project.git("ls-tree", "crew/do-it", "new.sh")).toMatch(/^100755/);
  });
});
