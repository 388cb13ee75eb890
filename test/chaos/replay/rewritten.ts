// The generated programs of this folder, rewritten in one form.
import { toMeshError } from "@plexus/core";
import type { Models } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import pMap from "p-map";
import { runDeploy } from "./deploys.ts";
import { Trial } from "./interpreter.ts";
import { Shipment, asNode, asTasks, openShippers, scheduleOf, type Runner } from "./pools.ts";
import { programOf, racesWait, repeatsName } from "./programs.ts";
import { Rewriting, type Form } from "./rewriting.ts";
import { programs, runProgram } from "./shapes.ts";
import { nodeRunner, openClerk, taskRunner, type TrialRunner } from "./trials.ts";

/** What came of the programs of one generator. Each line begins with the seed that repeats it. */
export interface Outcomes {
  completed: number;
  /** Programs that ended with the error that says that a wait cannot be in a race. */
  refused: number;
  executions: number;
  /** Programs in which a call got the result, the answer or the idempotency key of another, or a recorded effect ran again. */
  readonly wrong: string[];
  readonly stopped: string[];
  readonly held: string[];
}

interface Ending {
  readonly wrong: Iterable<string>;
  readonly error?: string | undefined;
  readonly isRefused?: boolean;
}

type Generator = (seed: number, rewriting: Rewriting) => Promise<Ending | undefined>;

const AT_ONCE = 50;
/** It shares no factor with the number of shapes' programs, so a few seeds give a spread and enough seeds give them all. */
const STRIDE = 1_201;
const SHAPES = programs(0);

const messageOf = (error: unknown): string => toMeshError(error).message;

const shapes: Generator = (seed, rewriting) =>
  runProgram({ ...SHAPES[(seed * STRIDE) % SHAPES.length]!, seed }, rewriting);

/** Nested joins, races, waits and tool loops, in processes that die at their writes. A forgetful program runs undisturbed. */
const interpreted =
  (llm: Models, run: TrialRunner, waits: boolean): Generator =>
  async (seed, rewriting) => {
    const program = programOf(seed, waits);
    const isForgetful = rewriting.form === "forgetful";
    if (isForgetful && !repeatsName(program)) return undefined;
    const trial = new Trial(program, llm, seed, rewriting);
    const killed = isForgetful ? undefined : () => undefined;
    const error = await run(trial, seed, killed).then(() => undefined, messageOf);
    const isRefused = racesWait(program) && error?.includes("a wait cannot lose") === true;
    return { wrong: trial.wrong, error, isRefused };
  };

/** Pools with caches, failures, questions and kills. A quarter of them run a tool loop for each item, whose prompt changes. */
const pooled =
  (llm: Models, run: Runner): Generator =>
  async (seed, rewriting) => {
    const shipment = new Shipment(scheduleOf(seed), llm, rewriting);
    const error = await run(shipment).then(() => undefined, messageOf);
    return { wrong: shipment.wrong, error };
  };

/** The generators, with the model servers and hosts that they need. Those of tasks need a mesh. */
export async function openGenerators(mesh?: Mesh) {
  await using stack = new AsyncDisposableStack();
  const [clerk, shippers] = [await openClerk(stack), await openShippers(stack)];
  const generators: Record<string, Generator> = {
    nodes: interpreted(clerk, nodeRunner(), true),
    pools: pooled(shippers, asNode),
    shapes,
    deploys: runDeploy,
    ...(mesh && {
      tasks: interpreted(clerk, await taskRunner(mesh, stack), false),
      "pools in tasks": pooled(shippers, await asTasks(mesh)),
    }),
  };
  const run = (name: string, form: Form, seed: number, count: number) =>
    tryPrograms(generators[name]!, form, seed, count);
  return Object.assign(stack.move(), { run });
}

async function tryPrograms(generator: Generator, form: Form, first: number, count: number) {
  const all: Outcomes = {
    completed: 0,
    refused: 0,
    executions: 0,
    wrong: [],
    stopped: [],
    held: [],
  };
  const judge = async (seed: number): Promise<void> => {
    const rewriting = new Rewriting(form);
    const ending = await generator(seed, rewriting);
    if (ending === undefined) return;
    const [[wrong], [held]] = [ending.wrong, rewriting.held];
    all.executions += rewriting.executions;
    if (wrong) all.wrong.push(`${seed}: ${wrong}`);
    if (held) all.held.push(`${seed}: ${held}`);
    if (ending.isRefused) all.refused++;
    else if (ending.error) all.stopped.push(`${seed}: ${ending.error}`);
    else all.completed++;
  };
  const seeds = Array.from({ length: count }, (_, index) => first + index);
  await pMap(seeds, judge, { concurrency: AT_ONCE });
  return all;
}
