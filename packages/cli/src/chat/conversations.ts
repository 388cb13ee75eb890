import {
  CONVERSATION_OUTCOMES,
  listAllConversations,
  type ConversationOverview,
  type ListAllOptions,
} from "@plexus/assistant";
import { Option, type Command } from "commander";
import {
  countArgument,
  inspectMesh,
  meshCommand,
  nameArgument,
  type MeshOptions,
} from "../arguments/mesh-options.ts";
import { sinceArgument } from "../arguments/time-argument.ts";
import { UsageError } from "../terminal/exit-codes.ts";
import { ago, note, oneLine, paint, print, printJson, shorten } from "../terminal/output.ts";
import { printTable } from "../terminal/table.ts";

const HELP = `
Example: plexus conversations support --feedback down --since 7d

With --json: one object {"conversations", "next"}. Give next as --cursor, with the same filters.`;

const time = (text: string): Date => sinceArgument(text).time;

/** `plexus conversations` */
export function conversationsCommand(): Command {
  const outcome = new Option("--outcome <outcome>", "a turn has ended so, or it waits or runs now");
  const feedback = new Option("--feedback <rating>", "an answer has this rating");
  return meshCommand("conversations", "list an assistant's conversations, the newest first")
    .argument("<assistant>", "its name", nameArgument)
    .option("--search <text>", "its user, title or id contains this text")
    .option("--since <time>", "last used from this time on, or in the last 7d", time)
    .option("--until <time>", "last used before this time", time)
    .option("--tenant <name>", "only those of this tenant")
    .addOption(outcome.choices(CONVERSATION_OUTCOMES))
    .addOption(feedback.choices(["up", "down", "any", "none"]))
    .option("-n, --limit <n>", "so many, at most 100 (default: 20)", countArgument)
    .option("--cursor <cursor>", "the page that follows an earlier one")
    .addHelpText("after", HELP)
    .action(list);
}

async function list(assistant: string, options: MeshOptions & ListAllOptions): Promise<void> {
  const { search, since, until, tenant, outcome, feedback, limit, cursor } = options;
  if (limit !== undefined && limit > 100) throw new UsageError("--limit is at most 100.");
  await inspectMesh(options, async (mesh, signal) => {
    const filters = { search, since, until, tenant, outcome, feedback, limit, cursor, signal };
    const page = await listAllConversations(mesh, assistant, filters);
    if (options.json) return printJson(page);
    if (page.conversations.length === 0)
      return print(`No such conversations of assistant ${assistant} in mesh ${mesh.mesh}.`);
    const heads = ["ID", "USER", "TENANT", "USED", "TURNS", "FEEDBACK", "TITLE"];
    printTable(heads, page.conversations.map(cells), { wrap: ["TITLE", "TURNS"] });
    if (page.next) note(`There are more: add --cursor ${page.next}`);
  });
}

function cells(one: ConversationOverview): string[] {
  const { id, user = "-", tenant = "-", updatedAt, outcomes, busy, questions, feedback } = one;
  return [
    paint("bold", oneLine(id)),
    oneLine(user),
    oneLine(tenant),
    ago(updatedAt),
    counted({ ...outcomes, running: Number(busy), waiting: questions }),
    counted(feedback),
    shorten(oneLine(one.title), 100),
  ];
}

function counted(counts: Readonly<Record<string, number>>): string {
  const named = Object.entries(counts).flatMap(([what, count]) =>
    count ? `${count} ${what}` : [],
  );
  return named.join(", ") || "-";
}
