import { MeshError, createUlid, defined, fromJson, isMeshError, withFacts } from "@plexus/core";
import type { BusyPolicy, DurabilityMode, StateSnapshot } from "@plexus/workflow";
import { Option, type Command } from "commander";
import { UsageError } from "../terminal/exit-codes.ts";
import { meshCommand, repeatable, withMesh, type MeshOptions } from "../arguments/mesh-options.ts";
import { note, printJson } from "../terminal/output.ts";
import { readInput } from "../arguments/read-input.ts";
import { settle } from "./ask.ts";
import { openExecuted } from "./executed.ts";
import { aboutGraph } from "./known.ts";
import { openWaits } from "./outcome.ts";
import type { OutcomeOptions } from "./outcome-options.ts";
import { SHOWN } from "./progress.ts";
import { graphArgument, nextCommands, wholeThread } from "./target.ts";
import { SHORT_ID } from "../arguments/short-id.ts";

interface RunOptions extends MeshOptions {
  readonly input?: string;
  readonly thread?: string;
  readonly busy?: BusyPolicy;
  readonly durability?: DurabilityMode;
  readonly id?: string;
  readonly interruptBefore?: string[];
  readonly interruptAfter?: string[];
}

const several = repeatable(String);
const newId = createUlid(Date.now, Math.random);

/** `plexus workflow run` */
export function workflowRunCommand(): Command {
  return meshCommand("run", "run a graph, and show what happens until it rests")
    .argument(
      "<graph>",
      "its name, or its file: hosted here, for as long as this takes, if no other process does",
    )
    .argument("[input]", "JSON, or - for JSON on standard input (default: {})")
    .option("--input <file>", "file with the input as JSON")
    .option("--thread <thread>", "the conversation that it belongs to (default: a new one)")
    .addOption(
      new Option(
        "--busy <policy>",
        "if a run is under way on the thread (default: reject)",
      ).choices(["reject", "enqueue", "interrupt", "rollback"]),
    )
    .addOption(
      new Option("--durability <mode>", "when what happens is stored (default: async)").choices([
        "sync",
        "async",
        "exit",
      ]),
    )
    .option("--interrupt-before <node>", "pause before it; repeatable, * is all nodes", several)
    .option("--interrupt-after <node>", "pause after it; repeatable, * is all nodes", several)
    .option("--id <id>", "the run's id; repeating an id does not start a second run")
    .addHelpText(
      "after",
      `
What happens meanwhile goes to standard error, the output to standard output. --timeout and Ctrl-C end the waiting, and not the run.
Exits 0 when it has completed, 6 when it waits for an answer or an event, or is paused, else with the code of its error; at a terminal, you are asked.
With --json: a line {"thread"}, what the run tells, a line each, and {"result"} or {"error"}.`,
    )
    .action((argument: string, text: string | undefined, options: RunOptions, command: Command) =>
      run(argument, text, options, command),
    );
}

async function run(
  argument: string,
  text: string | undefined,
  options: RunOptions,
  command: Command,
): Promise<void> {
  const input = await inputOf(text, options.input);
  const target = await graphArgument(argument);
  await withMesh(options, async (mesh, signal) => {
    await using executed = await openExecuted(mesh, target);
    const { graph } = executed;
    const { thread: typed = newId(), busy, durability, id = newId(), timeout, json } = options;
    // Do not expand a name shorter than the short ids in lists, even if an existing thread id happens to end with that name.
    const thread = typed.length < SHORT_ID ? typed : await wholeThread(mesh, target, typed);
    const { interruptBefore, interruptAfter } = options;
    if (json) printJson({ thread });
    else note(`thread ${thread}`); // print the id now, in case the user stops waiting
    const progress = graph.stream(input, {
      thread,
      mode: SHOWN,
      detach: signal,
      id,
      ...defined({ busy, durability, interruptBefore, interruptAfter, timeout }),
    });
    const next = nextCommands(command, argument, thread);
    const running = { progress, result: progress.result };
    const outcome = {
      mesh,
      executed,
      thread,
      begun: { run: id, ...defined({ busy, durability }) },
      json: json === true,
      signal,
      next,
      out: process.stderr,
    };
    try {
      await aboutGraph(mesh, graph.name, () => settle(running, outcome));
    } catch (error) {
      throw isMeshError(error, "CONFLICT") ? await whyBusy(error, outcome) : error;
    }
  });
}

/** Says what the run that is under way on the thread waits for, and how to answer or end it. */
async function whyBusy(
  refusal: MeshError,
  { executed, thread, begun, next, json }: OutcomeOptions,
): Promise<unknown> {
  const state = await executed.graph.getState(thread).catch(() => undefined);
  if (state === undefined || state.run === begun?.run) return refusal;
  const what = state.status === "waiting" ? whatFor(state) : undefined;
  const conflict =
    what === undefined
      ? refusal
      : new MeshError("CONFLICT", `The run on thread ${thread} waits ${what}.`);
  const policies = what === undefined ? "enqueue, interrupt or rollback" : "interrupt or rollback";
  const hints = [
    ...(what === undefined ? [`Watch it: \`${next("watch")}\`.`] : openWaits(state, next, false)),
    `End it: \`${next("cancel")}\`, or run this one with --busy ${policies}.`,
  ];
  return json ? conflict : withFacts(conflict, { hints });
}

function whatFor({ interrupts, waits, paused = [] }: StateSnapshot): string | undefined {
  const [question] = interrupts;
  if (question !== undefined) return `for an answer to node ${question.node}`;
  if (paused.length > 0) return `at a breakpoint, before node ${paused.join(", ")}`;
  const [wait] = waits;
  if (wait?.event !== undefined) return `for event ${wait.event}`;
  return wait?.until === undefined ? undefined : `until ${new Date(wait.until).toISOString()}`;
}

async function inputOf(text: string | undefined, file: string | undefined): Promise<object> {
  if (text !== undefined && file !== undefined) {
    throw new UsageError("The input is given both as an argument and in --input. Use one of them.");
  }
  const { json } = await readInput(file === undefined ? text : `@${file}`);
  const input = fromJson({}, json) ?? {};
  if (typeof input === "object" && !Array.isArray(input)) return input;
  throw new UsageError('The input of a graph is an object, such as \'{"text":"hello"}\'.');
}
