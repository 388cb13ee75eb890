import { functionsOf } from "../code/module.ts";
import { splice } from "../code/syntax.ts";
import type { Tree } from "../code/tree.ts";
import { perFile, type Rule, type Spot } from "./rule.ts";

/** Adds a doc comment, derived from the function's name, to each undocumented exported function. */
export const document: Rule = {
  ...perFile(bare),
  fix(tree, { subject }) {
    const text = tree.get(subject)!;
    const names = new Set(bare(tree, subject).map(({ key }) => key));
    const comments = functionsOf(text)
      .filter(({ name }) => names.has(name))
      .map(({ name, start }) => ({ start, end: start, text: `/** ${inWords(name)}. */\n` }));
    return new Map([[subject, splice(text, comments)]]);
  },
  brief:
    "Give each of these exported functions a comment of one line, /** … */, that says what it gives.",
  title: ({ subject }) => `comments for ${subject}`,
};

function bare(tree: Tree, path: string): Spot[] {
  const text = path.startsWith("src/") ? tree.get(path) : undefined;
  if (text === undefined) return [];
  return functionsOf(text)
    .filter(({ isExported, isDocumented }) => isExported && !isDocumented)
    .map(({ name }) => ({ path, key: name }));
}

function inWords(name: string): string {
  const words = name.replaceAll(/(?=[A-Z])/g, " ").toLowerCase();
  return words.slice(0, 1).toUpperCase() + words.slice(1);
}
