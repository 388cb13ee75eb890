import { randomBytes } from "node:crypto";
import { conversation } from "@plexus/assistant";
import { MeshError, assistantOf, conversationThread, didYouMean, withFacts } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import type { Command } from "commander";
import {
  joinMesh,
  meshCommand,
  nameArgument,
  type MeshOptions,
} from "../arguments/mesh-options.ts";
import { EXIT, UsageError, asUsage } from "../terminal/exit-codes.ts";
import { oneLine, paint, printJson } from "../terminal/output.ts";
import { answererIn } from "../workflow/answers.ts";
import { COMMANDS, Dialogue } from "./dialogue.ts";
import { Screen } from "./screen.ts";
import { View } from "./view.ts";

interface ChatOptions extends MeshOptions {
  readonly conversation?: string;
  readonly as?: string;
  readonly tenant?: string;
}

const HELP = `
Example: plexus chat support "Where is my parcel?"
         plexus chat support --conversation order-4711 --as customer-17

Without a message, each line of the terminal or of a pipe is one. These lines are commands:
${COMMANDS}

Ctrl-C stops the running turn, and leaves the second time. --timeout holds for each turn.
With --json: a line {"assistant", "conversation"}, then a line for each event.
With a message or a pipe, it waits for the jobs that it has started, but not for
reminders. The exit code is 6 if a call is left waiting for approval.`;

/** `plexus chat` */
export function chatCommand(): Command {
  return meshCommand("chat", "talk to an assistant")
    .argument("[assistant]", "its name (default: the only one that is live)", nameArgument)
    .argument("[message]", "answer this, and end")
    .option("--conversation <id>", "continue this conversation (default: a new one)")
    .option("--as <user>", "the user whose conversation it is; you may approve what they may")
    .option("--tenant <name>", "the tenant whose conversation it is")
    .addHelpText("after", HELP)
    .action(chat);
}

async function chat(
  named: string | undefined,
  message: string | undefined,
  options: ChatOptions,
): Promise<void> {
  const { conversation: id = randomBytes(6).toString("hex"), as: user, tenant } = options;
  if (message?.trim() === "") throw new UsageError("The message is empty.");
  asUsage(() => conversationThread({ id, user, tenant }));
  using screen = new Screen();
  await using mesh = await joinMesh(options, (line) => screen.note(line));
  const assistant = chosen(mesh, named);
  if (options.json) printJson({ assistant, conversation: id, user, tenant });
  else screen.note(paint("dim", `${assistant}, conversation ${oneLine(id)}`));
  const view = new View(screen, { json: options.json === true, asUser: user !== undefined });
  const talk = conversation(mesh, assistant, id, { user, tenant });
  using dialogue = new Dialogue(talk, screen, view, { ...options, by: answererIn(mesh).by });
  await (message === undefined ? dialogue.converse() : dialogue.answerOnce(message));
  if (view.questions.size > 0 && !screen.isInteractive) process.exitCode = EXIT.waiting;
}

/** Picks the assistant to talk to. Throws unless it is live, because a message would otherwise wait for a host. */
function chosen(mesh: Mesh, named: string | undefined): string {
  const live = [
    ...new Set(mesh.agents().flatMap(({ agent }) => assistantOf(agent) ?? [])),
  ].toSorted();
  if (named === undefined ? live.length === 1 : live.includes(named)) return named ?? live[0]!;
  if (named === undefined && live.length > 1) {
    const error = new UsageError("Several assistants are live. Name one:");
    const commands = live.map((name) => `  plexus chat ${oneLine(name)}`);
    throw withFacts(error, { hints: commands, jsonFields: { assistants: live } });
  }
  const text =
    named === undefined
      ? `No assistant is live in mesh ${mesh.mesh}.`
      : `No assistant ${named} is live in mesh ${mesh.mesh}.${didYouMean(named, live)}`;
  const remedy =
    live.length > 0 ? `Live: ${live.join(", ")}.` : "Start a process that calls serve() for it.";
  throw withFacts(new MeshError("NO_AGENT", text), { remedy });
}
