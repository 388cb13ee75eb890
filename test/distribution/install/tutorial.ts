import { readFileSync } from "node:fs";
import { join } from "node:path";
import { root, type Project } from "./project.ts";

const PAGE = join(root, "docs", "guides", "first-assistant.md");

/**
 * Makes the changes that the tutorial asks of its reader, in their order. A block whose first line is a comment with a path is a new
 * file. In a `diff` block, `@@ path @@` begins a change of that file.
 * @throws if a file does not have the lines that a change expects, exactly once
 */
export function followTutorial(project: Project): void {
  const page = readFileSync(PAGE, "utf8");
  for (const [, language, text = ""] of page.matchAll(/^```(ts|yaml|diff)\n(.*?)^```/gms)) {
    if (language !== "diff") project.write(/^(?:\/\/|#) (\S+)\n/.exec(text)![1]!, text);
    applyDiff(project, text);
  }
}

export function applyDiff(project: Pick<Project, "path" | "write">, text: string): void {
  for (const [, path = "", lines = ""] of text.matchAll(/^@@ (\S+) @@\n((?:[ +-].*\n)+)/gm)) {
    const without = (sign: RegExp) => lines.replaceAll(sign, "").replaceAll(/^./gm, "");
    const parts = readFileSync(project.path(path), "utf8").split(without(/^\+.*\n/gm));
    if (parts.length !== 2) throw new Error(`This change does not fit ${path}:\n${lines}`);
    project.write(path, parts.join(without(/^-.*\n/gm)));
  }
}
