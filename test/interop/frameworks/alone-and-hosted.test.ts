import type { HostAgentOptions } from "@plexus/frameworks";
import { connect, type Mesh } from "@plexus/mesh";
import {
  startModelServer,
  startBroker,
  type Broker,
  type ModelServer,
  type StubRequest,
} from "@plexus/testing";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { gate, meshName, silent } from "../../support/mesh.ts";
import { sized } from "../../support/size.ts";
import { FRAMEWORKS, type Person, type Stage } from "./scenario-agents.ts";
import { SCENARIOS, type FrameworkName, type Scenario, type Work } from "./scenarios.ts";
import { resultsIn, steps } from "./steps.ts";

/* Each scenario runs a framework's agent alone and hosted, and compares result, error, tool runs, questions and the model's requests. */

// A scenario mostly waits for its hosts to start and stop.
vi.setConfig({ maxConcurrency: 12, testTimeout: 60_000 });

let broker: Broker;

beforeAll(async () => {
  broker = await startBroker();
  vi.stubEnv("MASTRA_TELEMETRY_DISABLED", "1");
  for (const name of ["LANGSMITH", "LANGCHAIN"]) {
    vi.stubEnv(`${name}_TRACING`, undefined);
    vi.stubEnv(`${name}_TRACING_V2`, undefined);
  }
  vi.spyOn(console, "error").mockReturnValue(); // the frameworks print the errors that the scenarios cause
  vi.spyOn(console, "warn").mockReturnValue();
});
afterAll(async () => {
  vi.restoreAllMocks();
  await broker[Symbol.asyncDispose]();
});

const FOREVER = new Promise<never>(() => undefined);
const DELEGATES = new Set(["helper", "agent-helper", "transfer_to_helper"]);

function modelAnswer({ calls = [], last, second }: Scenario, request: StubRequest) {
  const name = request.tools.find((one) => DELEGATES.has(one));
  const input = name === "helper" ? { input: "Help." } : { prompt: "Help." };
  const handedOff = second?.by === "hand-off" ? [[{ name: "", input }]] : [];
  const script = name ? [[{ name, id: name, input }]] : [...handedOff, ...(second?.calls ?? calls)];
  const isLast = resultsIn(request).length >= script.flat().length;
  if (!isLast || last === undefined) return { isLast, answer: steps(request, script, "Done.") };
  return { isLast, answer: typeof last === "function" ? last(request) : last };
}

/** A request without the ids that the stub makes up, and without the way in which its answer travels. */
function asRead({ body }: StubRequest): string {
  const left = new Set(["id", "stream", "stream_options"]);
  return JSON.stringify(body, (key, value: unknown) => (left.has(key) ? undefined : value));
}

/** A stub model and the notes of one side of a comparison. With `stalls`, the work at the point of the take-over never ends the first time. */
function stageFor(scenario: Scenario, server: ModelServer, streams: boolean, stalls = false) {
  const [ran, asked, read]: [string[], string[], string[]] = [[], [], []];
  const [stalled, added] = [gate(), gate()];
  let stall = stalls ? scenario.takeOver : undefined;
  const stallsAt = (point: typeof stall) => stall === point && ((stall = undefined), true);
  server.always((request) => {
    const { isLast, answer } = modelAnswer(scenario, request);
    if (isLast && stallsAt("at the model")) return (stalled.open(), { kind: "stall" });
    return (read.push(asRead(request)), answer);
  });
  const noting = ([name, work]: [string, Work]): [string, Work] => {
    const run: Work["run"] = async (order, cart) => {
      if (name === "slow") await added.opened;
      if (name === "slow" && stallsAt("at a tool")) await (stalled.open(), FOREVER);
      ran.push(`${name} ${order}`);
      return work.run(order, cart);
    };
    return [name, { ...work, run }];
  };
  const stage: Stage = {
    ...scenario,
    url: server.url,
    streams,
    tools: Object.fromEntries(Object.entries(scenario.tools ?? {}).map(noting)),
    objects: () => (ran.push("guardrail"), ran.indexOf("guardrail") === ran.length - 1),
    added: () => void (ran.includes("add A2") && added.open()),
    heard: (result) => void ran.push(`heard ${String(result)}`),
  };
  const answerTo = (tool: string) =>
    scenario.answers?.[asked.push(tool) - 1] ?? "Nobody expected this question.";
  async function outcome(run: (prompt: string) => Promise<unknown>) {
    const ends = await Promise.all(
      (scenario.prompts ?? ["Go."]).map((prompt) =>
        run(prompt).then(
          (result): { result?: unknown; error?: string } => ({ result }),
          (error: Error) => ({ error: error.message }),
        ),
      ),
    );
    return {
      ran: scenario.ordered && !streams ? ran : ran.toSorted(),
      asked,
      ends,
      read: read.toSorted(),
    };
  }
  return { stage, answerTo, outcome, stalled: stalled.opened };
}

async function runAlone(framework: FrameworkName, scenario: Scenario, streams: boolean) {
  await using server = await startModelServer();
  const { stage, answerTo, outcome } = stageFor(scenario, server, streams);
  const person: Person = (tool) => {
    const answer = answerTo(tool);
    if (answer === true) return { approved: true };
    // A graph gets the answer to its interrupt as it is. For the others, Plexus says who has refused.
    const by = framework === "LangGraph" ? "" : "A person has refused this call: ";
    return { approved: false, reason: by + answer };
  };
  const agent = FRAMEWORKS[framework](stage);
  return await outcome((prompt) => agent.alone(prompt, person));
}

/** Answers the questions of the mesh until `done` settles. */
async function answering<T>(
  mesh: Mesh,
  answerTo: (tool: string) => true | string,
  done: Promise<T>,
) {
  let ended = false;
  const result = done.finally(() => (ended = true));
  const answerAll = async () => {
    for (const { id, value } of (await mesh.questions.list({ state: "open" })).questions) {
      const answer = answerTo((value as { tool: string }).tool);
      await mesh.questions.answer(
        id,
        answer === true ? { approved: true } : { approved: false, reason: answer },
      );
    }
    return ended;
  };
  await vi.waitUntil(answerAll, { timeout: 50_000, interval: 100 });
  return result;
}

/** Makes the hosts of a connection abandon their work when they stop, where they would wait minutes for it. */
function impatient(mesh: Mesh): Mesh {
  const hostThreads = mesh.hostThreads.bind(mesh);
  mesh.hostThreads = (contract, keep, options) =>
    hostThreads(contract, keep, { ...options, drainTimeout: 50 });
  const host = mesh.host.bind(mesh);
  mesh.host = (contract, handlers, options) =>
    host(contract, handlers, { ...options, drainTimeout: 50 });
  return mesh;
}

async function runHosted(framework: FrameworkName, scenario: Scenario, streams: boolean) {
  await using server = await startModelServer();
  const { stage, answerTo, outcome, stalled } = stageFor(scenario, server, streams, true);
  const options: HostAgentOptions = {
    lease: "2m", // a busy machine must not cause a take-over
    ...(streams && { onText: () => undefined }),
    ...(scenario.output && { output: scenario.output as never }),
    ...(scenario.ownError?.includes(framework) && { retry: { attempts: 1 } }),
  };
  const name = meshName();
  const join = () => connect({ servers: broker.url, mesh: name, http: false, log: silent });
  await using mesh = await join();
  await using other = scenario.takeOver ? impatient(await join()) : undefined;
  const host = (on: Mesh) => FRAMEWORKS[framework](stage).host(on, "clerk", options);
  const first = await host(other ?? mesh);
  const done = outcome(async (prompt) =>
    (await mesh.submit(first.contract, "run", prompt)).result(),
  );
  await using hosts = new AsyncDisposableStack();
  if (scenario.takeOver) {
    await stalled;
    await first[Symbol.asyncDispose]();
  }
  hosts.use(scenario.takeOver ? await host(mesh) : first);
  return await answering(mesh, answerTo, done);
}

/** A task's error begins with the name of the node, and leaves out LangGraph's link to its manual. */
function asHosted({ error, ...end }: { error?: string }) {
  if (error === undefined) return end;
  return { error: expect.stringContaining(error.split("\n\n")[0]!) };
}

describe.concurrent.each(Object.keys(FRAMEWORKS) as FrameworkName[])(
  "hosted, an agent of %s",
  (framework) => {
    const rows = SCENARIOS.filter(({ only }) => only?.includes(framework) ?? true).flatMap(
      (scenario) =>
        sized([false], [false, true]).map(
          (streams) => [scenario.name + (streams ? " (streamed)" : ""), scenario, streams] as const,
        ),
    );
    test.each(rows)("behaves as it does alone: %s", async (_, scenario, streams) => {
      const alone = await runAlone(framework, scenario, streams);
      expect(JSON.stringify(alone)).toMatch(scenario.shows);
      const ends = alone.ends.map(asHosted);
      expect(await runHosted(framework, scenario, streams)).toEqual({ ...alone, ends });
    });
  },
);
