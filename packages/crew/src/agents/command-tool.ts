import { lstat, readFile, realpath, rm } from "node:fs/promises";
import { join } from "node:path";
import { MeshError, isMeshError, normalizePath } from "@plexus/core";
import { tool, type Tool, type ToolContext } from "@plexus/llm";
import {
  editorPath,
  repairToolInput,
  textOf,
  type WorkspaceEditor,
  type WorkspaceTree,
} from "@plexus/workspace";
import { z } from "zod";
import { entriesOf } from "../repository/repository.ts";
import { SECRET } from "../repository/sources.ts";
import { paragraphs } from "./briefing.ts";
import type { CrewContext } from "./crew-context.ts";

const Input = z.object({
  command: z.string().min(1).describe("For sh, in the project's folder"),
  keep: z
    .array(z.string())
    .optional()
    .describe("More files whose new contents are to become your edits"),
});
/** Matches plain and quoted arguments, in which a shell finds no second command and no redirection. */
const ARGUMENTS = /^(?: (?:[\p{L}\p{N} _@%+=:,./[\]*?^-]|'[^']*'|"[^"$`\\]*")*)?$/u;
const MAX_BYTES = 512 * 1024;

/**
 * Creates the tool with which an implementer runs one test or a formatter, unless no command is allowed. Without isolation, the tool runs
 * only commands that the user has named, because a model's mistake such as `pip install` would reach the user's files.
 * @param write the implementer's `write_file`, with its guards
 */
export function commandTools(
  crew: CrewContext,
  agent: string,
  editor: WorkspaceEditor,
  write: Tool,
): Tool[] {
  const { repository, settings } = crew.record;
  const { isolated } = crew.sandbox;
  const allowed = [...crew.commands, ...(settings.allow ?? [])]
    .map((command) => command.trim())
    .filter(Boolean);
  if (!isolated && allowed.length === 0) return [];
  const only = `Only these commands run, each with any plain arguments behind it: ${allowed.map((one) => `\`${one}\``).join(", ")}.`;
  const mayRun = (command: string): boolean =>
    isolated ||
    allowed.some((one) => command.startsWith(one) && ARGUMENTS.test(command.slice(one.length)));

  async function run(input: z.output<typeof Input>, context: ToolContext): Promise<string> {
    const command = input.command.trim();
    if (!mayRun(command)) throw new MeshError("INVALID_INPUT", only);
    const named = (input.keep ?? []).map((path) => normalizePath(editorPath(path)));
    const secrets = (await entriesOf(repository)).filter(({ path }) => SECRET.test(path));
    const tree = await editor.tree();
    const left = new Map<string, string | undefined>();
    const { status, output } = await crew.run(agent, command, tree, context.signal, {
      async before(copy) {
        for (const { path } of secrets)
          await rm(join(copy, path), { force: true, recursive: true });
      },
      async after(copy) {
        const folder = join(await realpath(copy), repository.prefix);
        for (const path of new Set([...editor.uncommitted, ...named]))
          left.set(path, await plainText(join(folder, path)));
      },
    });
    const notes: (string | undefined)[] = [];
    for (const [path, text] of left) notes.push(await keep(tree, path, text, context));
    return paragraphs(`$ ${command}\n${status}\n${output}`, ...notes);
  }

  /** Turns a command's change to a file into an edit. Returns a note for the model, or undefined if the file is unchanged. */
  async function keep(
    tree: WorkspaceTree,
    path: string,
    content: string | undefined,
    context: ToolContext,
  ): Promise<string | undefined> {
    const file = await tree.find(path);
    const before = file && textOf(file.bytes);
    // Ignore line endings, because the copy uses those that .gitattributes specifies.
    if (content?.replaceAll("\r\n", "\n") === before?.replaceAll("\r\n", "\n")) return undefined;
    if (content === undefined) return `Not kept: ${path} is gone, or no plain file of text.`;
    try {
      if (file && (await editor.text(path)) !== before)
        return `Not kept: another agent has changed ${path} meanwhile. Run the command again.`;
      return String(await write.run({ path, content }, context));
    } catch (error) {
      if (!isMeshError(error, "INVALID_INPUT")) throw error;
      return `Not kept: ${error.message}`;
    }
  }

  const made = tool("run_command", {
    description: paragraphs(
      "Runs a command, such as one test or the formatter, in a new copy of the project with your uncommitted edits. " +
        "What it changes in files that you have edited and not committed, or that you name in keep, becomes your edits. " +
        "All else that it changes is discarded. The copy lacks .git and files named like secrets. Install nothing.",
      !isolated && only,
    ),
    input: Input,
    run,
  });
  return [{ ...made, check: (input) => made.check(repairToolInput(Input.shape, input)) }];
}

/** Reads a regular text file. Undefined if the path involves a symbolic link, which could point to any of the user's files. */
async function plainText(file: string): Promise<string | undefined> {
  if ((await realpath(file).catch(() => undefined)) !== file) return undefined;
  const stats = await lstat(file);
  return stats.isFile() && stats.size <= MAX_BYTES ? textOf(await readFile(file)) : undefined;
}
