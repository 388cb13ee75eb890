import { BoundedMap } from "@plexus/core";
import { tsPlugin } from "@sveltejs/acorn-typescript";
import { type Node, Parser } from "acorn";

const TypeScript = Parser.extend(tsPlugin());

/** An ESTree node or one of the TypeScript plugin's additional nodes. */
export interface Syntax extends Node {
  readonly [part: string]: unknown;
}

/** A replacement of the text between two offsets. */
export interface Splice {
  readonly start: number;
  readonly end: number;
  readonly text: string;
}

/** One occurrence of an identifier. */
export interface NamePlace {
  readonly node: Syntax;
  readonly parent: Syntax | undefined;
}

interface Known {
  readonly tree: Syntax;
  names?: ReadonlyMap<string, readonly NamePlace[]>;
}

const MAX_KNOWN = 1_000;
const known = new BoundedMap<string, Known>(MAX_KNOWN);

/** Parses a TypeScript module, with a cache. Throws SyntaxError for invalid source. */
export function parse(text: string): Syntax {
  return know(text).tree;
}

function know(text: string): Known {
  // The TypeScript plugin requires `locations`.
  const options = { sourceType: "module", ecmaVersion: "latest", locations: true } as const;
  return known.getOrInsertComputed(text, () => ({
    tree: TypeScript.parse(text, options) as unknown as Syntax,
  }));
}

/** Calls `visit` for every node, parents first. */
export function walk(
  node: Syntax,
  visit: (node: Syntax, parent: Syntax | undefined) => void,
  parent?: Syntax,
): void {
  visit(node, parent);
  for (const name in node) {
    const part = node[name];
    if (Array.isArray(part)) {
      for (const one of part as unknown[]) if (isSyntax(one)) walk(one, visit, node);
    } else if (isSyntax(part)) walk(part, visit, node);
  }
}

function isSyntax(value: unknown): value is Syntax {
  return typeof value === "object" && value !== null && "type" in value && "start" in value;
}

/** Applies the splices to `text`. The splices must not overlap. */
export function splice(text: string, splices: readonly Splice[]): string {
  let result = "";
  let at = 0;
  for (const one of splices.toSorted((a, b) => a.start - b.start)) {
    result += text.slice(at, one.start) + one.text;
    at = one.end;
  }
  return result + text.slice(at);
}

/** Returns `x` if the node is the call `x.method(…)`. */
export function receiverOf(node: Syntax, method: string): Syntax | undefined {
  const callee = node.type === "CallExpression" ? (node["callee"] as Syntax) : undefined;
  if (callee?.type !== "MemberExpression") return undefined;
  return (callee["property"] as Syntax)["name"] === method
    ? (callee["object"] as Syntax)
    : undefined;
}

export function textOf(text: string, { start, end }: Node): string {
  return text.slice(start, end);
}

/** Finds the uses and declarations of an identifier, including import and export lists but excluding property names. */
export function namesIn(text: string, name: string): readonly NamePlace[] {
  if (!text.includes(name)) return [];
  const one = know(text);
  one.names ??= allNames(one.tree);
  return one.names.get(name) ?? [];
}

function allNames(tree: Syntax): ReadonlyMap<string, readonly NamePlace[]> {
  const names = new Map<string, NamePlace[]>();
  walk(tree, (node, parent) => {
    if (node.type !== "Identifier" || isProperty(node, parent)) return;
    const name = node["name"] as string;
    const places = names.getOrInsertComputed(name, () => []);
    // `import { a }` and `{ a }` yield two identifier nodes at the same offset.
    if (!places.some((place) => place.node.start === node.start)) places.push({ node, parent });
  });
  return names;
}

function isProperty(node: Syntax, parent: Syntax | undefined): boolean {
  if (parent === undefined) return false;
  if (parent.type === "MemberExpression") {
    return parent["property"] === node && parent["computed"] !== true;
  }
  if (parent.type === "Property") return parent["key"] === node && parent["shorthand"] !== true;
  return parent.type === "TSPropertySignature" && parent["key"] === node;
}
