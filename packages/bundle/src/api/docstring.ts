import type { Node } from "typescript/ast";

/** A parsed docstring. */
export interface Docstring {
  /** The Markdown text before the first tag. */
  readonly text: string;
  readonly tags: readonly { readonly name: string; readonly text: string }[];
}

/** The comment `/** … *\/` that stands directly before a node, or an empty string. */
export function commentOf(node: Node): string {
  const trivia = node.getSourceFile().text.slice(node.pos, node.getStart());
  return trivia.match(/\/\*\*[\s\S]*?\*\//g)?.at(-1) ?? "";
}

export function parseDocstring(comment: string): Docstring {
  const plain = comment
    .slice(3, -2)
    .replaceAll(/^ *\* ?/gm, "")
    .replaceAll(/\{@link ([^}]+)\}/g, "`$1`");
  const [text = "", ...tags] = plain.split(/(?:^|\s)@(?=[a-z]+(?:\s|$))/);
  return {
    text: text.trim(),
    tags: tags.map((tag) => {
      const name = /^\w+/.exec(tag)![0];
      return { name, text: tag.slice(name.length).trim() };
    }),
  };
}

/** True if the docstring has the tag `@internal`, which hides a declaration from the reference. */
export const isInternal = ({ tags }: Docstring): boolean =>
  tags.some(({ name }) => name === "internal");

/** The code of each `@example`. */
export function examplesOf({ tags }: Docstring): string[] {
  return tags
    .filter(({ name }) => name === "example")
    .map(({ text }) => /```ts\n([\s\S]*?)```/.exec(text)?.[1] ?? text);
}
