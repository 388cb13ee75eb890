import { sourcesOf } from "../code/module.ts";
import { parse, splice, type Splice, type Syntax, textOf, walk } from "../code/syntax.ts";
import type { Tree } from "../code/tree.ts";
import { edited, perModule, type Job, type Rule, type Spot } from "./rule.ts";

/**
 * Replaces `==` with `===`. The default variant also converts `x == null`, which breaks when `x` is undefined. The careful variant compares
 * with both null and undefined, and repairs the comparisons that the default variant left behind.
 */
export const strictEquality: Rule = {
  ...perModule(allSpots),
  fix: (tree, job) =>
    edited(strictEquality, tree, job, (text) => {
      const { careful = false } = job;
      const splices = comparisons(text, careful).map((node) => strict(text, node, careful));
      return splice(text, splices);
    }),
  brief:
    "Use === and !== instead of == and !=. Where a value is compared with null, it may also be undefined: keep the behaviour.",
  title: ({ subject, careful }) =>
    `strict equality in ${subject}${careful === true ? ", with undefined" : ""}`,
};

function allSpots(tree: Tree, { careful = false }: Partial<Job> = {}): Spot[] {
  return sourcesOf(tree).flatMap(([path, text]) =>
    comparisons(text, careful).map((node) => ({ path, key: textOf(text, node) })),
  );
}

function comparisons(text: string, careful: boolean): Syntax[] {
  const found: Syntax[] = [];
  walk(parse(text), (node, parent) => {
    if (node.type !== "BinaryExpression") return;
    const operator = node["operator"] as string;
    const isLoose = operator === "==" || operator === "!=";
    if (isLoose || (careful && isHalf(text, node, parent))) found.push(node);
  });
  return found;
}

/** Whether the node is a strict comparison with null that has no matching check for undefined. */
function isHalf(text: string, node: Syntax, parent: Syntax | undefined): boolean {
  const operator = node["operator"] as string;
  if (operator !== "===" && operator !== "!==") return false;
  const isWhole =
    parent?.type === "LogicalExpression" && textOf(text, parent).includes("undefined");
  return textOf(text, node["right"] as Syntax) === "null" && !isWhole;
}

function strict(text: string, node: Syntax, careful: boolean): Splice {
  const { start, end } = node;
  const left = textOf(text, node["left"] as Syntax);
  const right = textOf(text, node["right"] as Syntax);
  const operator = (node["operator"] as string).slice(0, 1) === "!" ? "!==" : "===";
  const plain = `${left} ${operator} ${right}`;
  if (!careful || right !== "null") return { start, end, text: plain };
  const glue = operator === "===" ? "||" : "&&";
  return { start, end, text: `${plain} ${glue} ${left} ${operator} undefined` };
}
