import { posix } from "node:path";
import { MeshError, didYouMean, quote } from "@plexus/core";
import { tool } from "@plexus/llm";
import { z } from "zod";
import { LOAD_SKILL, loadReceipt } from "../log/skills.ts";
import type { BindableTool } from "../turn/tools/bound-tool.ts";
import type { OfferedSkills } from "../turn/context/setting.ts";
import type { Skill } from "./folder.ts";

const READ_FILE = "read_skill_file";
/** Maximum number of files listed for the model. The model can read the others too, if the skill's instructions name them. */
const MAX_LISTED_FILES = 100;

/** Makes the catalog, the texts and the two tools with which a model uses these skills. */
export function offerOf(skills: readonly Skill[]): OfferedSkills {
  const byName = new Map(skills.map((one) => [one.name, one]));
  const name = z.enum([...byName.keys()]);
  const load = tool(LOAD_SKILL, {
    description: "Loads the instructions of a skill. They stay for the rest of the conversation.",
    input: z.object({ name }),
    run: (input) => loadReceipt(input.name),
  });
  const hasFiles = skills.some(({ files }) => files.size > 0);
  const lines = skills.map((one) => `- ${one.name}: ${one.description.replaceAll(/\s+/g, " ")}`);
  const rule = `You have skills, which are instructions for certain tasks. When a task matches a skill's description, call ${LOAD_SKILL} before you work on the task, unless that skill is loaded already.`;
  return {
    catalog: [rule, ...lines].join("\n"),
    texts: new Map(skills.map((one) => [one.name, loadedText(one)])),
    tools: hasFiles ? [load, fileReader(byName)] : [load],
  };
}

function loadedText({ name, description, body, files }: Skill): string {
  const paths = [...files].flatMap(([path, file]) => ("text" in file ? [`- ${path}`] : []));
  const more = paths.length - MAX_LISTED_FILES;
  const listing = [
    `\nYou can read these files of the skill with ${READ_FILE}. That tool runs no script.`,
    ...paths.slice(0, MAX_LISTED_FILES),
    ...(more > 0 ? [`There are ${more} more.`] : []),
  ];
  const content = [body || description, ...(paths.length > 0 ? listing : [])];
  return [`<skill name="${name}">`, ...content, "</skill>"].join("\n");
}

/** The tool that reads a skill's file. Readers of a conversation include customers, so they see only the file's name. */
function fileReader(skills: ReadonlyMap<string, Skill>): BindableTool {
  const input = z.object({
    skill: z.enum([...skills.keys()]),
    path: z.string().describe("Relative to the skill's folder, such as references/rates.md"),
  });
  const reader = tool(READ_FILE, {
    description: "Reads a text file that belongs to a skill.",
    input,
    run: ({ skill, path }) => fileText(skills.get(skill)!, path),
  });
  return {
    ...reader,
    bind: async (site) => ({
      check: (value) => reader.check(value),
      run(value, context) {
        const { skill, path } = value as z.output<typeof input>;
        const text = reader.run(value, context);
        site.keepFull(`Read ${path} of the skill ${skill}.`);
        return text;
      },
    }),
  };
}

/** Looks a path up among the files that the host has read. Throws `INVALID_INPUT`, whose message the model reads. */
function fileText({ name, body, files }: Skill, given: string): string {
  const path = posix.normalize(given.replaceAll("\\", "/")).normalize();
  const refuse = (why: string): never => {
    throw new MeshError("INVALID_INPUT", `${quote(given)} of the skill ${name} ${why}`);
  };
  if (/^(?:\/|\.\.(?:\/|$)|[a-z]+:)/i.test(path)) {
    refuse("is outside the skill's folder. Give a path relative to that folder.");
  }
  if (path === "SKILL.md") return body;
  const file = files.get(path);
  if (file === undefined) {
    return refuse(`is not one of its files.${didYouMean(path, [...files.keys()])}`);
  }
  return "text" in file ? file.text : refuse(`cannot be read: ${file.unreadable}.`);
}
