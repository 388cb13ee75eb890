import { quote } from "@plexus/core";

/* The format is the Agent Skills specification: https://agentskills.io/specification */

/** The content of one SKILL.md. */
export interface SkillFile {
  readonly name: string;
  readonly description: string;
  readonly body: string;
  /** False if the author has reserved the skill for people, with `disable-model-invocation`. */
  readonly isForModels: boolean;
  /** The fields that ask for something that Plexus does not do, such as `allowed-tools`. */
  readonly unused: readonly string[];
}

const NAME = /^[\p{Ll}\p{Lo}\p{Lm}\p{Nd}]+(?:-[\p{Ll}\p{Lo}\p{Lm}\p{Nd}]+)*$/u;
const MAX_NAME = 64;
/** The specification allows 1,024 characters, but published skills have more. */
const MAX_DESCRIPTION = 4_096;
const MANUAL = "disable-model-invocation";
const KNOWN = new Set(["name", "description", "license", "compatibility", "metadata", MANUAL]);
const FENCE = /^---[ \t]*$/;

/** Reads the text of a SKILL.md. `refuse` gets the end of a sentence that begins with the file's name. */
export async function parseSkill(
  text: string,
  refuse: (problem: string) => never,
): Promise<SkillFile> {
  const lines = text.split("\n");
  const start = lines.findIndex((line) => line.trim() !== "");
  if (!FENCE.test(lines[start] ?? "")) {
    refuse("has no front matter. Begin it with a line ---, a name, a description and a line ---.");
  }
  const end = lines.findIndex((line, at) => at > start && FENCE.test(line));
  if (end < 0) refuse("has no line --- at the end of its front matter.");

  // Only hosts of assistants with skills pay for loading the parser.
  const { parseDocument, isMap, isScalar } = await import("yaml");
  // The failsafe schema reads `name: 2024` and `description: yes` as text. The blank lines keep the line numbers of errors right.
  const source = `${"\n".repeat(start + 1)}${lines.slice(start + 1, end).join("\n")}\n`;
  const document = parseDocument(source, { schema: "failsafe" });
  const [error] = document.errors;
  if (error && /^[\w-]*:?\u00A0/m.test(source)) {
    refuse("has a no-break space in its front matter, where YAML needs an ordinary space.");
  }
  if (error) {
    const hint = error.code === "BLOCK_AS_IMPLICIT_KEY" ? ' Put a value with ": " in quotes.' : "";
    refuse(`has invalid YAML: ${error.message.split("\n")[0]!.replace(/:$/, "")}.${hint}`);
  }
  const fields = document.contents;
  if (!isMap(fields)) return refuse("needs the fields name and description in its front matter.");

  const field = (key: string): string => {
    const node: unknown = fields.get(key, true);
    const value = isScalar(node) && typeof node.value === "string" ? node.value.trim() : "";
    if (value === "") refuse(`needs a text as the ${key} in its front matter.`);
    // YAML would silently cut "Handles ticket #5" at the number sign.
    if (isScalar(node) && node.type === "PLAIN" && /^\S/.test(node.comment ?? "")) {
      refuse(`has a " #" in its ${key}, which begins a YAML comment. Put the ${key} in quotes.`);
    }
    return value.normalize();
  };
  const [name, description] = [field("name"), field("description")];
  if (!NAME.test(name) || name.length > MAX_NAME) {
    refuse(
      `has the name ${quote(name)}. A name has up to ${MAX_NAME} lowercase letters, digits and single hyphens, such as "refund-policy".`,
    );
  }
  if (description.length > MAX_DESCRIPTION) {
    refuse(`has a description of more than ${MAX_DESCRIPTION} characters.`);
  }
  const manual = fields.has(MANUAL) ? field(MANUAL).toLowerCase() : "false";
  if (manual !== "true" && manual !== "false") refuse(`needs true or false as ${MANUAL}.`);
  return {
    name,
    description,
    body: lines
      .slice(end + 1)
      .join("\n")
      .replace(/^\n+/, "")
      .trimEnd(),
    isForModels: manual === "false",
    unused: fields.items.map(({ key }) => String(key)).filter((key) => !KNOWN.has(key)),
  };
}
