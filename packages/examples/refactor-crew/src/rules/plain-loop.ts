import { sourcesOf } from "../code/module.ts";
import { parse, receiverOf, splice, type Syntax, textOf, walk } from "../code/syntax.ts";
import type { Tree } from "../code/tree.ts";
import { edited, perModule, type Rule, type Spot } from "./rule.ts";

/** `xs.forEach((x) => { … })` becomes `for (const x of xs) { … }`. */
export const plainLoop: Rule = {
  ...perModule(allSpots),
  fix: (tree, job) => edited(plainLoop, tree, job, withPlainLoops),
  brief: "Write `for (const x of xs)` instead of `xs.forEach((x) => { … })`.",
  title: ({ subject }) => `plain loops in ${subject}`,
};

interface Loop {
  readonly statement: Syntax;
  readonly list: Syntax;
  readonly item: Syntax;
  readonly body: Syntax;
}

function allSpots(tree: Tree): Spot[] {
  return sourcesOf(tree).flatMap(([path, text]) =>
    loops(text).map(({ list }) => ({ path, key: `${textOf(text, list)}.forEach` })),
  );
}

/** Finds the `forEach` statements whose callback has one parameter and a block body without `return`. */
function loops(text: string): Loop[] {
  const found: Loop[] = [];
  walk(parse(text), (statement) => {
    if (statement.type !== "ExpressionStatement") return;
    const call = statement["expression"] as Syntax;
    const list = receiverOf(call, "forEach");
    if (list === undefined) return;
    const [arrow] = call["arguments"] as Syntax[];
    const params = (arrow?.["params"] ?? []) as Syntax[];
    const body = arrow?.["body"] as Syntax | undefined;
    if (params.length !== 1 || body?.type !== "BlockStatement" || returns(body)) return;
    found.push({ statement, list, item: params[0]!, body });
  });
  return found;
}

function returns(body: Syntax): boolean {
  let found = false;
  walk(body, ({ type }) => {
    if (type === "ReturnStatement") found = true;
  });
  return found;
}

function withPlainLoops(text: string): string {
  const splices = loops(text).map(({ statement: { start, end }, list, item, body }) => {
    const code = `for (const ${textOf(text, item)} of ${textOf(text, list)}) ${textOf(text, body)}`;
    return { start, end, text: code };
  });
  return splice(text, splices);
}
