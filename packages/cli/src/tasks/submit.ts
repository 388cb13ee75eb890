import {
  MeshError,
  PRIORITIES,
  defined,
  didYouMean,
  fromJson,
  isToken,
  withFacts,
  type CapabilityDescription,
  type Duration,
  type Priority,
} from "@plexus/core";
import type { Mesh, SubmitOptions, TaskHandle } from "@plexus/mesh";
import { Option, type Command } from "commander";
import { question } from "./list.ts";
import { haltLine, haltOf, pauseLine, targetOf } from "../agents/halted.ts";
import { describedBy } from "../arguments/contract-input.ts";
import { UsageError } from "../terminal/exit-codes.ts";
import {
  durationArgument,
  meshCommand,
  nameArgument,
  withMesh,
  type MeshOptions,
} from "../arguments/mesh-options.ts";
import { note, print, printJson, toText } from "../terminal/output.ts";
import { readInput } from "../arguments/read-input.ts";
import { timeArgument, type TypedTime } from "../arguments/time-argument.ts";

interface TaskSubmitOptions extends MeshOptions {
  readonly priority?: Priority;
  readonly key?: string;
  readonly anew?: true;
  readonly delay?: Duration;
  readonly at?: TypedTime;
  readonly deadline?: Duration;
  readonly about?: string;
  readonly tenant?: string;
  readonly wait?: true;
  readonly capability?: string;
}

/** The target of a task. Without an agent, the mesh picks the best agent for the capability. */
interface Target {
  readonly agent?: string;
  readonly capability: string;
}

const JUST_NOW_MS = 60_000; // no warning for a time this recent, since a script's "now" arrives late
const CANCELED =
  "plexus: the task of this key was canceled, so nothing will run. --anew makes another one.";
const FOREVER = "24d"; // about the longest that a timer can wait

/** `plexus task submit` */
export function taskSubmitCommand(): Command {
  return meshCommand("submit", "submit a task to a durable capability")
    .usage(
      "[options] <agent> <capability> [input]\n       … submit [options] --capability <name> [input]",
    )
    .argument("[agent]", "name of the agent")
    .argument("[capability]", "name of the capability")
    .argument("[input]", "JSON, @file with JSON, or - for JSON on standard input")
    .option("--capability <name>", "for whichever agent does this best", nameArgument)
    .addOption(
      new Option("--priority <priority>", "default: normal").choices(Object.keys(PRIORITIES)),
    )
    .option("--key <key>", "equal keys are one task, as long as its result is kept")
    .option("--anew", "make another task if that of the key was canceled")
    .option("--delay <duration>", "start it after this delay", durationArgument)
    .option(
      "--at <time>",
      "not before this time, such as 2026-01-31T09:30:00Z (ISO 8601)",
      timeArgument,
    )
    .option("--deadline <duration>", "the time from now within which it must end", durationArgument)
    .option("--about <id>", "the person whom it is about, for `plexus forget`")
    .option("--tenant <name>", "on whose behalf")
    .option("--wait", "wait for the result, at most for --timeout")
    .addHelpText(
      "after",
      '\nExample: plexus task submit desk settle \'{"id":"A7"}\' --key A7 --wait\n\nWith --json: {"task": id}; with --wait too: {"task": id, "result": …}, or {"task": id, "error": …}.',
    )
    .action(
      async (
        first: string | undefined,
        second: string | undefined,
        third: string | undefined,
        options: TaskSubmitOptions,
      ) => {
        const { target, argument } = readTarget([first, second, third], options.capability);
        if (options.delay !== undefined && options.at !== undefined) {
          throw new UsageError("--delay and --at both say when: use one of them.");
        }
        const { json } = await readInput(argument);
        if (options.at !== undefined) sayWhen(options.at);
        const say = options.json ? () => undefined : note;
        const submit = async (mesh: Mesh, signal: AbortSignal): Promise<void> => {
          const task = await submitTo(mesh, target, json, submission(options), say);
          if (task.found === "canceled") say(CANCELED);
          if (!options.wait) {
            if (options.json)
              printJson({ task: task.id, ...(task.found === "canceled" && { found: task.found }) });
            else print(task.id);
            return;
          }
          if (!options.json) note(`task ${task.id}`); // print the id now, in case the user stops waiting
          const timeout = options.timeout ?? FOREVER;
          const ending = task.result({ signal, timeout });
          if (!options.json) noteQuestions(task, signal).catch(() => undefined); // `ending` reports any failure
          const result = await ending.catch((error: unknown) => {
            throw withFacts(error, { jsonFields: { task: task.id } });
          });
          if (options.json) printJson({ task: task.id, result });
          else print(toText(result));
        };
        await withMesh(options, submit, say);
      },
    );
}

/** Interprets the positional arguments. With `--capability`, the only argument is the input. */
function readTarget(
  [first, second, third]: readonly (string | undefined)[],
  capability: string | undefined,
): { target: Target; argument: string | undefined } {
  if (capability !== undefined) {
    if (second === undefined) return { target: { capability }, argument: first };
    throw new UsageError("With --capability there is no agent to name: give the input alone.");
  }
  if (first === undefined || second === undefined) {
    throw new UsageError("Name an agent and its capability, or --capability alone.");
  }
  const wrong = [first, second].find((name) => !isToken(name));
  if (wrong === undefined) {
    return { target: { agent: first, capability: second }, argument: third };
  }
  throw new UsageError(
    `${JSON.stringify(wrong)} is not a name: use 1 to 63 of the characters A-Z a-z 0-9 _ -.`,
  );
}

async function noteQuestions(task: TaskHandle, signal: AbortSignal): Promise<void> {
  let last = "";
  for await (const event of task.events({ signal, timeout: FOREVER })) {
    if (event.type !== "retried" || event.error.code !== "INPUT_REQUIRED") continue;
    if (event.error.message !== last) note(question(event.error));
    last = event.error.message;
  }
}

async function submitTo(
  mesh: Mesh,
  { agent, capability }: Target,
  json: unknown,
  options: SubmitOptions,
  say: (line: string) => void,
): Promise<TaskHandle> {
  if (agent !== undefined) {
    const described = await learn(mesh, agent, capability, say);
    const halt = haltOf(mesh, { agent, capability });
    if (halt) say(`${haltLine(halt)}\nThe task waits for: plexus resume ${targetOf(halt)}`);
    const pause = haltOf(mesh, { agent, capability }, mesh.queues.pauses());
    if (pause) say(pauseLine(pause));
    return mesh.tasks.submitByName(
      agent,
      capability,
      fromJson(described?.input ?? {}, json),
      options,
    );
  }
  const offering = mesh.agents().find(({ capabilities }) => capabilities.includes(capability));
  const described = offering && (await describedBy(mesh, offering.agent, capability));
  return mesh.submit({ capability }, fromJson(described?.input ?? {}, json), options);
}

/** Prints how `--at` was interpreted, if the time has passed or has no zone. */
function sayWhen({ time, text, isLocal }: TypedTime): void {
  const iso = time.toISOString();
  const lateMs = Date.now() - time.getTime();
  if (lateMs > JUST_NOW_MS) note(`plexus: ${text} has passed: the task is executed at once.`);
  else if (isLocal) note(`plexus: ${text} is taken as this machine's time: ${iso}.`);
}

function submission(options: TaskSubmitOptions): SubmitOptions {
  const { priority, key, delay, at, deadline, tenant, about, timeout, wait } = options;
  return {
    ...defined({ priority, key, delay, at: at?.time, deadline, about, tenant }),
    ...(options.anew && { ifCanceled: "anew" }),
    ...(timeout === undefined || wait ? {} : { timeout }),
  };
}

/**
 * Asks an instance whether the capability can be submitted, because a task for a capability that no agent offers would wait forever. If no
 * instance is running, one may start later, and the task waits for it.
 */
async function learn(
  mesh: Mesh,
  agent: string,
  capability: string,
  say: (line: string) => void,
): Promise<CapabilityDescription | undefined> {
  const instances = mesh.agents(agent);
  if (instances.length === 0) return undefined; // the runtime warns about this case
  const isOffered = instances.some(({ capabilities }) => capabilities.includes(capability));
  if (!isOffered) {
    const offered = instances.flatMap(({ capabilities }) => capabilities);
    const text = `Agent ${agent} has no capability ${capability}.${didYouMean(capability, offered)}`;
    throw new MeshError("NO_CAPABILITY", text);
  }
  const described = await describedBy(mesh, agent, capability);
  if (described?.durable === false) {
    throw new MeshError(
      "INVALID_CONTRACT",
      `${agent}.${capability} is not durable, so it cannot be submitted. Use \`plexus call\`.`,
    );
  }
  if (described === undefined) {
    say(
      `plexus: no instance of agent ${agent} answers in mesh ${mesh.mesh}; the task waits for one.`,
    );
  }
  return described;
}
