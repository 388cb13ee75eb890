import {
  Agent,
  OutputGuardrailTripwireTriggered,
  RunContext,
  Usage,
  applyPatchTool,
  computerTool,
  setTraceProcessors,
  setTracingDisabled,
  shellTool,
  tool,
  type Computer,
  type Model,
  type Shell,
} from "@openai/agents";
import { hostRecorded } from "@plexus/frameworks";
import { hostAgent, recordedRun } from "@plexus/frameworks/openai-agents";
import { expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../support/mesh.ts";

/* What follows when OpenAI's SDK has failed a run: retries, dead letters, and functions that catch its errors. */

const meshes = useMeshes();
const runner = { tracingDisabled: true };
const QUICK = { attempts: 3, first: 1, max: 1 };

/** An agent whose model calls the one tool, if there is one, and then says "Done." */
function clerk(execute?: (run: RunContext<string[]>) => unknown, rest: object = {}): Agent {
  const getResponse = async ({ input }: { input: unknown[] }) => {
    const call = { type: "function_call", callId: "c", name: "work", arguments: "{}" };
    const text = {
      type: "message",
      role: "assistant",
      content: [{ type: "output_text", text: "Done." }],
    };
    const item = execute && input.length === 1 ? call : text;
    return { usage: new Usage(), output: [{ ...item, status: "completed" }] };
  };
  const about = { name: "work", description: "", parameters: z.object({}), errorFunction: null };
  const tools = [tool({ ...about, execute: (_, run) => execute!(run as RunContext<string[]>) })];
  return new Agent({ name: "clerk", model: { getResponse } as never, tools, ...rest });
}

function judged() {
  let count = 0;
  const execute = async () => ({ tripwireTriggered: ++count === 1, outputInfo: "Rude." });
  return {
    agent: clerk(undefined, { outputGuardrails: [{ name: "judge", execute }] }),
    count: () => count,
  };
}

test("a tripped guardrail is not asked again by the retries that the user has set", async () => {
  const { agent, count } = judged();
  await using hosted = await hostAgent(await meshes.join(), "clerk", agent, {
    runner,
    retry: QUICK,
  });
  await expect(hosted.run("Go.")).rejects.toThrow("guardrail");
  expect(count()).toBe(1);
});

test("a hosted function catches the SDK's tripwire, also on replay, and its own error is retried", async () => {
  const { agent, count } = judged();
  const caught: unknown[] = [];
  await using hosted = await hostRecorded(await meshes.join(), "clerk", async (text) => {
    const answer = await recordedRun(agent, text, { runner }).catch((error: unknown) => {
      if (error instanceof OutputGuardrailTripwireTriggered)
        caught.push(error.result.output.outputInfo);
      return "Blocked.";
    });
    if (caught.length === 1) throw new Error("Not yet.");
    return String(answer);
  });
  expect([await hosted.run("Go."), caught, count()]).toEqual(["Blocked.", ["Rude.", "Rude."], 1]);
});

test("a tool whose error has failed a hosted function runs again only when the dead letter is retried", async () => {
  let runs = 0;
  const agent = clerk(() => (++runs === 1 ? Promise.reject(new Error("It is down.")) : "ok"));
  const mesh = await meshes.join();
  await using hosted = await hostRecorded(mesh, "clerk", async (text) =>
    String(await recordedRun(agent, text, { runner })),
  );
  const task = await mesh.submit(hosted.contract, "run", "Go.");
  await expect(task.result()).rejects.toThrow("It is down.");
  await mesh.tasks.deadLetters.retry(task.id);
  expect([await mesh.tasks.get(task.id).result(), runs]).toEqual(["Done.", 2]);
});

test("the retries that the user has set execute a failed tool again, with a RunContext of their own", async () => {
  const seen: number[] = [];
  const agent = clerk(({ context }) => {
    if (seen.push(context.push("item")) === 1) throw new Error("It is down.");
  });
  const run = { context: new RunContext<unknown>([]) };
  await using hosted = await hostAgent(await meshes.join(), "clerk", agent, {
    runner,
    run,
    retry: QUICK,
  });
  expect([await hosted.run("Go."), seen, run.context.context]).toEqual(["Done.", [1, 1], []]);
});

test("a provider's outage is retried also where Plexus does not limit the model", async () => {
  const agent = clerk();
  const outage = Object.assign(new Error("Unavailable."), { status: 503 });
  vi.spyOn(agent.model as Model, "getResponse").mockRejectedValueOnce(outage);
  await using hosted = await hostAgent(await meshes.join(), "clerk", agent, {
    runner,
    limits: false,
  });
  expect(await hosted.run("Go.")).toBe("Done.");
});

test("a retry after a provider's outage repeats no shell command and no patch", async () => {
  const done: string[] = [];
  const shell = {
    run: async ({ commands }: { commands: string[] }) => {
      const stdout = `step ${done.push(commands.join())}`;
      return { output: [{ stdout, stderr: "", outcome: { type: "exit" as const, exitCode: 0 } }] };
    },
  };
  const edit = async ({ type }: { type: string }) => {
    done.push(type);
    if (type === "delete_file") throw new Error("It is locked.");
  };
  const editor = { createFile: edit, updateFile: edit, deleteFile: edit };
  const calls = [
    ...["a", "b"].map((callId) => ({ type: "shell_call", callId, action: { commands: ["bump"] } })),
    ...["create_file", "update_file", "delete_file"].map((type) => ({
      type: "apply_patch_call",
      callId: type,
      operation: { type, path: "notes.md", diff: "+new" },
    })),
  ];
  const answer = {
    type: "message",
    role: "assistant",
    content: [{ type: "output_text", text: "Done." }],
  };
  const seen: string[] = [];
  const getResponse = async ({ input }: { input: unknown[] }) => {
    if (input.length > 1 && seen.push(JSON.stringify(input)) === 1)
      throw Object.assign(new Error("Unavailable."), { status: 503 });
    const items = input.length === 1 ? calls : [answer];
    const output = items.map((one) => Object.assign({ status: "completed" }, one));
    return { usage: new Usage(), output };
  };
  const tools = [shellTool({ shell }), applyPatchTool({ editor })];
  const agent = new Agent({ name: "coder", model: { getResponse } as never, tools });
  await using hosted = await hostAgent(await meshes.join(), "coder", agent, {
    runner,
    limits: false,
  });
  expect(await hosted.run("Go.")).toBe("Done.");
  expect(done).toEqual(["bump", "bump", "create_file", "update_file", "delete_file"]);
  expect(seen[1]).toMatch(/step 1.*step 2.*It is locked/);
  expect(JSON.parse(seen[1]!)).toEqual(JSON.parse(seen[0]!));
});

test("a shell command that needs approval runs once it is approved", async () => {
  const run = vi.fn<Shell["run"]>(async () => ({ output: [] }));
  const call = { type: "shell_call", callId: "a", action: { commands: ["deploy"] } };
  const agent = clerk(undefined, { tools: [shellTool({ shell: { run }, needsApproval: true })] });
  const asking = { usage: new Usage(), output: [{ ...call, status: "completed" }] };
  vi.spyOn(agent.model as Model, "getResponse").mockResolvedValueOnce(asking as never);
  const mesh = await meshes.join();
  await using hosted = await hostAgent(mesh, "clerk", agent, { runner });
  const running = hosted.run("Go.");
  await expect.poll(async () => (await mesh.questions.list()).questions).toHaveLength(1);
  const { questions } = await mesh.questions.list();
  expect(run).not.toHaveBeenCalled();
  await mesh.questions.answer(questions[0]!.id, true);
  expect([await running, run.mock.calls.length]).toEqual(["Done.", 1]);
});

const ignore = async () => undefined;

test.each([
  ["repeats no action on a computer that stays", false, [["a", "a", "b"]]],
  [
    "repeats the actions on a computer that is created anew",
    true,
    [
      ["a", "a", "b"],
      ["a", "a", "b"],
    ],
  ],
])("a retry %s", async (_, isCreated, expected) => {
  const typed: string[][] = [];
  const create = (): Computer => {
    const own: string[] = [];
    typed.push(own);
    const mouse = { click: ignore, doubleClick: ignore, drag: ignore, move: ignore };
    const rest = { scroll: ignore, keypress: ignore, wait: ignore, screenshot: () => "AAAA" };
    return { ...mouse, ...rest, type: (text) => void own.push(text) };
  };
  const tools = [computerTool({ computer: isCreated ? create : create() })];
  const agent = clerk(undefined, { tools });
  const model = vi.spyOn(agent.model as Model, "getResponse");
  for (const [at, text] of ["a", "a", "b"].entries()) {
    const call = { type: "computer_call", callId: `c${at}`, action: { type: "type", text } };
    const output = [{ ...call, status: "completed" }];
    model.mockResolvedValueOnce({ usage: new Usage(), output } as never);
  }
  model.mockRejectedValueOnce(Object.assign(new Error("Unavailable."), { status: 503 }));
  const options = { runner, limits: false as const, retry: QUICK };
  await using hosted = await hostAgent(await meshes.join(), "clerk", agent, options);
  expect([await hosted.run("Go."), typed]).toEqual(["Done.", expected]);
});

test("the SDK traces a hosted run only if its runner asks for that", async () => {
  const traced: string[] = [];
  setTraceProcessors([
    {
      onTraceStart: async () => void traced.push("trace"),
      onSpanEnd: async ({ spanData }) => void traced.push(spanData.type),
      onTraceEnd: ignore,
      onSpanStart: ignore,
      shutdown: ignore,
      forceFlush: ignore,
    },
  ]);
  setTracingDisabled(false); // the SDK turns tracing off under a test runner
  onTestFinished(() => setTracingDisabled(true));
  const mesh = await meshes.join();
  const agent = clerk(() => "Found.");

  await using quiet = await hostAgent(mesh, "quiet", agent);
  expect([await quiet.run("Go."), traced]).toEqual(["Done.", []]);
  await using open = await hostAgent(mesh, "open", agent, { runner: { tracingDisabled: false } });
  await open.run("Go.");
  expect(traced).toEqual(expect.arrayContaining(["trace", "function"]));
});
