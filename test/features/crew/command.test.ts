import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Report } from "@plexus/crew";
import type { StubBehaviour } from "@plexus/testing";
import { afterAll, describe, expect, test } from "vitest";
import { plexus, startPlexus } from "../../support/cli.ts";
import { crewProject, fingerprint } from "../../support/own-crew.ts";
import { FRUIT, adding, planning, saying, says, scriptOf, stepOf } from "./fixtures.ts";

type Project = Awaited<ReturnType<typeof crewProject>>;

/** Where runs are kept, each by its repository. Only commands that agree on it share a process. */
const state = mkdtempSync(join(tmpdir(), "plexus-crew-state-"));
afterAll(() => rmSync(state, { recursive: true, force: true }));

function envOf({ server }: Project, provider: string, model: string): Record<string, string> {
  return {
    XDG_STATE_HOME: state,
    PLEXUS_LLM_PROVIDER: provider,
    PLEXUS_LLM_MODEL: model,
    PLEXUS_LLM_BASE_URL: server.url,
    PLEXUS_LLM_API_KEY: "synthetic-key",
  };
}

/** Every third request fails, until each fault has come. */
function withFaults({ server, answer }: Project): StubBehaviour[] {
  const faults: StubBehaviour[] = [
    { kind: "status", status: 429, retryAfter: "0" },
    { kind: "reset" },
    { kind: "status", status: 500 },
    { kind: "invalidJson" },
  ];
  let asked = 0;
  server.always((request) => (asked++ % 3 === 0 && faults.shift()) || answer(request));
  return faults;
}

describe("plexus crew", () => {
  test("states plan and price, waits for a yes, and ends in a branch, through faults in OpenAI's shape", async () => {
    await using project = await crewProject(FRUIT, scriptOf(adding("kiwi"), adding("lime")));
    const faults = withFaults(project);
    const options = { env: envOf(project, "openai", "gpt-4o"), cwd: project.root, alone: false };
    const before = fingerprint(project.root);
    const planned = await plexus(
      ["crew", ".", "More fruit", "--test", 'test -z "$PLEXUS_LLM_API_KEY"', "--usd", "2"],
      options,
    );
    expect(planned).toMatchObject({
      code: 6,
      stdout: expect.stringContaining("plexus crew . --resume --yes"),
    });
    expect(planned.stderr).toMatch(
      /Limit +\$2\.00 and 30m.*implementer-2 +Add lime.*Price +roughly \$0\.\d+/s,
    );
    expect(planned.stderr).toMatch(/provider +fails .*429/);
    expect(project.git("branch")).toBe("* main\n");

    const done = await plexus(["crew", ".", "--resume", "--yes", "--json"], options);
    const report = JSON.parse(done.stdout) as Report & { file: string };
    expect(report).toMatchObject({
      outcome: "ready",
      scripted: false,
      limit: { usd: 2 },
      tests: [{ status: "passed" }],
    });
    expect(done).toMatchObject({
      code: 0,
      stderr: expect.stringMatching(/implementer-1 +edits +list\.txt/),
    });
    expect(project.git("show", "crew/more-fruit:list.txt")).toMatch(/kiwi lime|lime kiwi/);
    expect(readFileSync(report.file, "utf8")).toContain("git merge crew/more-fruit");
    expect(faults).toEqual([]);
    expect(fingerprint(project.root)).toEqual(before);
  });

  test("resumes after Ctrl-C with its uncommitted edits, and asks nothing twice, through faults in Anthropic's shape", async () => {
    const later = ["lime", "plum"].map((word) => Object.assign(adding(word), { after: [1] }));
    await using project = await crewProject(FRUIT, scriptOf(adding("kiwi"), ...later));
    const { server } = project;
    const env = envOf(project, "anthropic", "claude-sonnet-4-5");
    const args = ["crew", project.root, "More fruit", "--yes"];
    const committing = Promise.withResolvers<void>();
    server.always((request) => {
      if (stepOf(request) < 3) return project.answer(request);
      committing.resolve();
      return { kind: "stall" };
    });
    await using first = startPlexus(args, env);
    await committing.promise;
    process.kill(first.pid, "SIGINT");
    expect(await first.exited).toMatchObject({ code: 130 });

    const faults = withFaults(project);
    expect(await plexus(args, { env, alone: false })).toMatchObject({
      code: 0,
      stdout: expect.stringContaining("3 on crew/more-fruit"),
    });
    const answered = server.calls.filter(
      (call) => call.did === "reply" && says(call, "Your task: Add kiwi"),
    );
    expect(answered.map((call) => [call.wire, stepOf(call)])).toEqual(
      [1, 2, 3, 4].map((step) => ["anthropic", step]),
    );
    expect(project.git("show", "crew/more-fruit:list.txt")).toMatch(
      /(lime plum|plum lime) kiwi fig/,
    );
    expect(faults).toEqual([]);
  });

  test("continues a run that needs work on its branch, also after HEAD has moved", async () => {
    await using project = await crewProject(
      FRUIT,
      scriptOf(adding("kiwi"), { ...adding("lime"), after: [1] }, adding("plum")),
    );
    project.server.always((request) => {
      if (says(request, "You are the planner"))
        return says(request, "Half a kiwi") && says(request, "Plum will do")
          ? planning("Add plum")
          : planning("Add kiwi", "Add lime");
      const givesUp = says(request, "Your task: Add kiwi") && stepOf(request) === 3;
      return givesUp ? saying("Unfinished: Half a kiwi.") : project.answer(request);
    });
    const model = ["--provider", "openai", "--model", "gpt-4o", "--base-url", project.server.url];
    const env = { XDG_STATE_HOME: state, PLEXUS_LLM_API_KEY: "synthetic-key" };
    const crew = (...args: string[]) =>
      plexus(["crew", project.root, ...args, ...model], { env, alone: false });

    expect(await crew("More fruit", "--yes")).toMatchObject({
      code: 1,
      stdout: expect.stringMatching(/Not done +implementer-2.*did not run.*--follow-up/s),
    });
    project.git("commit", "--allow-empty", "-m", "Meanwhile");
    const planned = await crew("--follow-up", "Plum will do");
    expect(planned.code).toBe(6);
    expect(planned.stderr).toMatch(/Follow-up +Plum will do.*implementer-2 +Add plum/s);
    const done = await crew("--resume", "--yes", "--json");
    expect(JSON.parse(done.stdout) as Report).toMatchObject({
      outcome: "ready",
      branch: "crew/more-fruit",
      tasks: [{ title: "Add plum", state: "done" }],
    });
    expect(project.git("show", "crew/more-fruit:list.txt")).toBe("fruit: plum kiwi fig\n");
  });

  test("says where the key belongs when the provider refuses it", async () => {
    await using project = await crewProject(FRUIT, scriptOf(), { keys: ["another"] });
    const env = envOf(project, "openai", "gpt-4o");
    expect(await plexus(["crew", project.root, "More fruit"], { env, alone: false })).toMatchObject(
      {
        code: 1,
        stdout: expect.stringMatching(/Stopped: .*401.*PLEXUS_LLM_API_KEY/),
      },
    );
  });

  test("without a model shows the recorded request, says so, and leaves the repository alone", async () => {
    await using project = await crewProject(FRUIT, scriptOf());
    const env = { XDG_STATE_HOME: join(project.home, "state"), TMPDIR: project.home };
    const { code, stdout, stderr } = await plexus(["crew", project.root, "More fruit"], { env });
    expect(stdout).toMatch(
      /Commits +3 on .*--test passed.*Ready to merge.*The answers are scripted/s,
    );
    expect({ code, stderr }).toEqual({
      code: 2,
      stderr: expect.stringContaining("your own request needs a model"),
    });
    expect(project.git("branch")).toBe("* main\n");
  });
});
