import { symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { openRepository, type Proposal } from "@plexus/crew";
import { startBroker, type StubBehaviour, type StubRequest } from "@plexus/testing";
import { afterAll, describe, expect, test } from "vitest";
import { refusalOf } from "../../../packages/crew/src/sandbox/bubblewrap.ts";
import { crewProject } from "../../support/own-crew.ts";
import { sized } from "../../support/size.ts";
import { FRUIT, adding, calling, planning, saying, says, scriptOf, stepOf } from "./fixtures.ts";

const broker = await startBroker();
afterAll(() => broker[Symbol.asyncDispose]());
const refusal = await refusalOf("bwrap --unshare-all --ro-bind / / --proc /proc".split(" "));
// In CI the tests insist on bubblewrap.
const SANDBOXES: readonly ("copy" | "bubblewrap")[] =
  refusal !== undefined && process.env["CI"] !== "true" ? ["copy"] : ["copy", "bubblewrap"];

type Project = Awaited<ReturnType<typeof crewProject>>;

const writing = (path: string, content: string) => calling("write_file", { path, content });
const long = (name: string): string => `${name} begins\n${"Be kind.\n".repeat(3_000)}${name} ends`;

/** The implementer of a task takes these steps, and then says that it is done. */
function stepping({ server, answer }: Project, title: string, steps: StubBehaviour[]): void {
  server.always((request) =>
    says(request, `Your task: ${title}`)
      ? (steps[stepOf(request) - 1] ?? saying("Done."))
      : answer(request),
  );
}

/** What the tools have answered to the implementer of a task. */
function resultsOf({ server }: Project, title: string): string[] {
  const { body } = server.calls.findLast((call) => says(call, `Your task: ${title}`))!;
  return (body["messages"] as { role: string; content: string }[])
    .filter(({ role }) => role === "tool")
    .map(({ content }) => content);
}

describe("no work is lost:", () => {
  test("at the step limit an implementer is called to commit, and only finished work is built on", async () => {
    const tasks = ["Heeds", "Halfway", "Ignores"].map((title) => ({ title, rules: {} }));
    await using project = await crewProject(
      FRUIT,
      scriptOf(
        ...tasks,
        ...["kiwi", "lime", "plum"].map((word, n) =>
          Object.assign(adding(word), { after: [n + 1] }),
        ),
        { ...adding("pear"), after: [4, 6] },
      ),
    );
    project.server.always((request) => {
      const { title } = tasks.find((task) => says(request, `Your task: ${task.title}`)) ?? {};
      if (title === undefined) return project.answer(request);
      if (stepOf(request) === 1) return writing(`${title}.txt`, `${title}\n`);
      if (title === "Ignores" || !says(request, "Call commit now"))
        return calling("list_files", {});
      if (stepOf(request) === 41) return calling("commit", { message: title });
      return saying(title === "Heeds" ? "Done." : "The tests are still to be written.");
    });
    const report = await project.run(broker);
    expect(report.outcome).toBe("needs-work");
    expect(report.tasks).toMatchObject([
      { state: "done" },
      { state: "failed", note: expect.stringContaining("still to be written") },
      { state: "failed", note: expect.stringContaining("committed as unfinished") },
      { state: "done" },
      { state: "open", note: expect.stringContaining("the work of implementer-2.") },
      { state: "open", note: expect.stringContaining("the work of implementer-3.") },
      { state: "open", note: expect.stringContaining("the work of implementer-6.") },
    ]);
    expect(report.commits.map(({ message }) => message).toSorted()).toEqual([
      "Add kiwi",
      "Halfway",
      "Heeds",
      "Unfinished: Ignores",
    ]);
    expect(project.git("show", "crew/do-it:Ignores.txt")).toBe("Ignores\n");
  });

  test("edits that are left behind reach the branch also where another has changed their lines", async () => {
    await using project = await crewProject(FRUIT, scriptOf(adding("kiwi"), adding("lime")));
    let afterEdit: StubBehaviour = { kind: "status", status: 400 };
    project.server.always((request) => {
      if (says(request, "<theirs>")) return { kind: "reply", json: { text: "fruit: fig\n" } };
      const hasEdited = says(request, "Your task: Add kiwi") && stepOf(request) === 3;
      return hasEdited ? afterEdit : project.answer(request);
    });
    // The first start ends with the edit of kiwi, the second with the commit of lime.
    await project.run(broker, { settings: { agents: 1 } });
    await project.run(broker, { settings: { agents: 2 } });
    afterEdit = saying("Unfinished: I do not know how to go on.");
    const report = await project.run(broker);
    expect(report.tasks).toMatchObject([{ state: "failed" }, { state: "done" }]);
    expect(project.git("show", "crew/do-it:list.txt")).toBe("fruit: lime fig\nfruit: kiwi fig\n");
  });

  test("a plan is amended until it is agreed to, and only the last one is carried out", async () => {
    await using project = await crewProject(FRUIT, scriptOf(adding("kiwi"), adding("lime")));
    project.server.always((request) =>
      says(request, "You are the planner") &&
      says(request, "No kiwi") &&
      says(request, "Add kiwi (not begun)")
        ? planning("Add lime")
        : project.answer(request),
    );
    const proposals: Proposal[] = [];
    const report = await project.run(broker, {
      approve: (proposal) => proposals.push(proposal) > 1 || "No kiwi",
    });
    expect(proposals.map(({ tasks }) => tasks.length)).toEqual([2, 1]);
    expect(report).toMatchObject({ outcome: "ready", followUps: ["No kiwi"] });
    expect(project.git("show", "crew/do-it:list.txt")).toBe("fruit: lime fig\n");
  });

  test("a follow-up is reviewed anew, has its own rounds, and is refused in the middle of the work", async () => {
    await using project = await crewProject(FRUIT, {
      ...scriptOf(adding("kiwi")),
      repair: (prompt) => (prompt.includes("lacks plum") ? adding("plum").rules : {}),
    });
    const settings = { rounds: 1, test: ["grep plum list.txt"] };
    project.server.always((request) =>
      says(request, "Your task") ? { kind: "status", status: 400 } : project.answer(request),
    );
    expect(await project.run(broker, { settings })).toMatchObject({ outcome: "stopped" });
    const followUps = ["A plum too"];
    await expect(project.run(broker, { followUps })).rejects.toThrow("--resume first");
    project.server.always((request) => {
      if (!says(request, "A plum too") || says(request, "+fruit: plum"))
        return project.answer(request);
      if (says(request, "You are the planner")) return planning();
      return says(request, "You are the reviewer")
        ? calling("submit", { approved: false, summary: "It lacks plum." })
        : project.answer(request);
    });
    expect(await project.run(broker)).toMatchObject({ outcome: "needs-work" });
    expect(await project.run(broker, { followUps })).toMatchObject({
      outcome: "ready",
      commits: [{ agent: "implementer-1" }, { agent: "repairer-2" }],
    });
  });
});

describe.each(sized(SANDBOXES.slice(0, 1), SANDBOXES))("in the sandbox %s,", (sandbox) => {
  test("a command that failed before gets repair rounds until it passes", async () => {
    await using project = await crewProject(FRUIT, {
      ...scriptOf(adding("kiwi")),
      repair: (prompt) => adding(/^lacks (\w+)$/m.exec(prompt)![1]!).rules,
    });
    const command =
      "for f in kiwi lime plum; do grep -q $f list.txt || { echo lacks $f; exit 1; }; done";
    expect(await project.run(broker, { settings: { sandbox, test: [command] } })).toMatchObject({
      outcome: "ready",
      before: [{ status: "failed" }],
      commits: [{ message: "Add kiwi" }, { agent: "repairer-1" }, { agent: "repairer-2" }],
    });
  });
});

describe.each(SANDBOXES)("in the sandbox %s,", (sandbox) => {
  test("an implementer runs a command on its edits, and keeps what a formatter makes of them", async () => {
    const files = {
      ...FRUIT,
      "other.txt": "other\n",
      "named.txt": "named\r\n",
      "deploy.key": "keep it quiet\n",
      ".gitignore": "*.log\n",
      "format.sh":
        'for f in *.txt; do tr a-z A-Z <$f >tmp; mv tmp $f; done; cat *.key; echo x >a.log; ln -s "$1" link.md',
    };
    await using project = await crewProject(files, scriptOf({ title: "Shout", rules: {} }));
    const outside = join(project.home, "outside");
    writeFileSync(outside, "keep it quiet\n");
    stepping(project, "Shout", [
      writing("new.txt", "new\n"),
      calling(
        "run_command",
        { command: "cat new.txt" },
        { command: "sh format.sh; echo $((6*7))" },
      ),
      writing("late.txt", "late\n"),
      calling("run_command", {
        command: `sh format.sh '${outside}'`,
        keep: ["named.txt", "a.log", "link.md"],
      }),
      calling("commit", { message: "Shout" }),
    ]);
    const settings = { sandbox, allow: ["sh format.sh", "cat"] };
    const { commits } = await project.run(broker, { settings });
    const [, one, chained, , formatted] = resultsOf(project, "Shout");
    expect(one).toMatch(/passed.+new/s);
    expect(chained).toContain(sandbox === "copy" ? "Only these commands run" : "42");
    expect(formatted).toContain("git ignores a.log");
    expect(commits.flatMap((commit) => commit.files).toSorted()).toEqual([
      "late.txt",
      "named.txt",
      "new.txt",
    ]);
    expect(
      project.git("show", ...["new", "late", "named"].map((name) => `crew/do-it:${name}.txt`)),
    ).toBe("NEW\nLATE\nNAMED\r\n");
    expect(JSON.stringify(project.server.calls)).not.toContain("keep it quiet");
  });
});

describe("a crew", () => {
  test("spends one round, and no more, on a failure that the request is not about", async () => {
    await using project = await crewProject(FRUIT, scriptOf(adding("kiwi")));
    const settings = { rounds: 5, check: ["grep yam list.txt"] };
    expect(await project.run(broker, { settings })).toMatchObject({
      outcome: "needs-work",
      tasks: [{ agent: "implementer-1" }, { agent: "repairer-1", state: "done" }],
    });
  });

  test("tells every agent the rules from the root down, whole, and has its prompts cached", async () => {
    const files = {
      "docs/rules.md": long("root"),
      ".env": "keep it quiet",
      "shop/CONTRIBUTING.md": "shop rule",
      "shop/app/AGENTS.md": "app rule",
      "shop/app/CLAUDE.md": "second app rule",
      "shop/app/near/AGENTS.md": long("near"),
      "shop/app/near/list.txt": "fruit: fig\n",
      "shop/app/far/AGENTS.md": long("far"),
      "shop/beside/AGENTS.md": "keep it quiet",
    };
    await using project = await crewProject(files, scriptOf(adding("kiwi", "near/list.txt")));
    const { root, server, git } = project;
    symlinkSync("docs/rules.md", join(root, "AGENTS.md"));
    symlinkSync(".env", join(root, "CLAUDE.md"));
    git("add", "-A");
    git("commit", "-m", "Link the rules");
    const report = await project.run(broker, {
      repository: await openRepository(join(root, "shop/app")),
      model: {
        provider: "anthropic",
        model: "claude-sonnet-4-5",
        baseUrl: server.url,
        apiKey: "synthetic-key",
      },
    });
    expect(report.outcome).toBe("ready");
    expect(report.rules.filter(({ passed }) => !passed)).toMatchObject([{ path: "CLAUDE.md" }]);
    const lacking = (call: StubRequest): string[] =>
      [
        long("root"),
        "shop rule",
        "AGENTS.md:\napp rule",
        "second app rule",
        "Read far/AGENTS.md",
        says(call, "You are the planner") ? "Read near/AGENTS.md" : long("near"),
      ].filter((text) => !says(call, text));
    expect(server.calls.flatMap(lacking)).toEqual([]);
    expect(JSON.stringify(server.calls)).not.toContain("keep it quiet");
    const marked = server.calls.map(({ body }) =>
      JSON.stringify((body["messages"] as unknown[]).at(-1)).includes("cache_control"),
    );
    expect(marked).toEqual([true, true, true, true, true, true]);
  });
});
