import { join } from "node:path";
import * as ast from "typescript/ast";
import { SymbolFlags, type Symbol as Named } from "typescript/sync";
import { ENTRIES, root } from "../build/layout.ts";
import { compile } from "./compiler.ts";
import { isInternal, parseDocstring, type Docstring } from "./docstring.ts";
import { signaturesOf, withoutComments, type Signature } from "./signature.ts";

/** A function, class, constant or type of the project. Each exists once, however many entries export it. */
export interface Declared {
  readonly name: string;
  readonly docstring: Docstring;
  readonly signatures: readonly Signature[];
  /** The declarations that this one's signatures refer to, ignoring internal members. Empty unless publicly reachable. */
  readonly mentions: Declared[];
}

/** A name that an entry point of the package exports. */
export interface Exported {
  readonly name: string;
  readonly isValue: boolean;
  readonly declared: Declared;
}

/** An entry point of the package. */
export interface Entry {
  /** The entry's file name in `dist/lib`, such as `workflow-langgraph`. */
  readonly file: string;
  /** The import specifier, such as `plexus/workflow/langgraph`. */
  readonly specifier: string;
  /** The first comment of the entry's source. */
  readonly summary: string;
  readonly exports: readonly Exported[];
  /** The types that its public signatures refer to but no entry exports. Each is listed under the first entry that needs it. */
  readonly unexported: Declared[];
}

/** The kinds of symbols to document. Excludes function parameters and type parameters. */
const DECLARED =
  SymbolFlags.Function |
  SymbolFlags.Class |
  SymbolFlags.Interface |
  SymbolFlags.TypeAlias |
  SymbolFlags.BlockScopedVariable;
const MENTION = /typeof (\w+)|(?<![\w."$])([A-Z]\w*)\b(?!\??[:(])/g;

const byName = (a: { name: string }, b: { name: string }): number =>
  a.name.localeCompare(b.name, "en");

const nodesOf = (symbol: Named): ast.Node[] => symbol.declarations.map((one) => one.resolve()!);

const isTypeOnly = (node: ast.Node): boolean =>
  ast.isExportSpecifier(node) &&
  (node.isTypeOnly || (node.parent.parent as ast.ExportDeclaration).isTypeOnly);

/** Drops constructors and same-named schemas, because a type-only export gives access to neither. */
function asType(signatures: readonly Signature[]): Signature[] {
  return signatures
    .filter(({ kind }) => kind !== "const" || signatures.length === 1)
    .map(withoutConstructor);
}

function withoutConstructor(signature: Signature): Signature {
  const members = signature.members?.filter(({ name }) => name !== "constructor");
  return members === undefined ? signature : { ...signature, members };
}

/** Reads what each entry exports from the sources. It needs no build. */
export function readSurface(): Entry[] {
  const imports = Object.values(ENTRIES).map((specifier) => `import ${JSON.stringify(specifier)};`);
  using compiler = compile({ "all.ts": imports.join("\n") }, "sources");
  const { checker, program } = compiler.project;
  const known = new Map<number, Declared>();
  const places = new Map<Declared, ast.Node>();
  const target = (symbol: Named): Named =>
    symbol.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol;

  function mentionsOf(declared: Declared): Declared[] {
    const place = places.get(declared)!;
    const code = declared.signatures.flatMap((signature) => [
      signature.code,
      ...(signature.members ?? [])
        .filter(({ comment }) => !isInternal(parseDocstring(comment)))
        .map((member) => member.code),
    ]);
    const found = [...withoutComments(code.join("\n")).matchAll(MENTION)];
    return [...new Map(found.map((match) => [match[0], match])).values()]
      .map(([, value, type]) =>
        checker.resolveName(value ?? type!, value ? SymbolFlags.Value : SymbolFlags.Type, place),
      )
      .filter((symbol) => symbol !== undefined)
      .map((symbol) => target(symbol.getExportSymbol()))
      .filter(({ declarations: [first] }) => first && !first.path.includes("/node_modules/"))
      .filter(({ flags }) => flags & DECLARED)
      .map((symbol) => declare(symbol))
      .filter((other) => other !== declared);
  }

  function declare(symbol: Named, asValue = false): Declared {
    if (known.has(symbol.id)) return known.get(symbol.id)!;
    const nodes = nodesOf(symbol);
    const all = signaturesOf(nodes, checker);
    const signatures = asValue ? all : asType(all);
    const declared: Declared = {
      name: symbol.name,
      docstring: parseDocstring(signatures.find(({ comment }) => comment !== "")?.comment ?? ""),
      signatures,
      mentions: [],
    };
    known.set(symbol.id, declared);
    places.set(declared, nodes[0]!);
    return declared;
  }

  /** True if the name is a value and is not re-exported through `export type` at any step. */
  function isValue(symbol: Named): boolean {
    if (!(symbol.flags & SymbolFlags.Alias)) return (symbol.flags & SymbolFlags.Value) !== 0;
    if (nodesOf(symbol).some(isTypeOnly)) return false;
    return isValue(checker.getImmediateAliasedSymbol(symbol)!);
  }

  const entries = Object.entries(ENTRIES).map(([file, specifier]): Entry => {
    const source = program.getSourceFile(join(root, "packages", "bundle", "src", `${file}.ts`))!;
    const exports = checker
      .getExportsOfModule(checker.getSymbolAtLocation(source)!)
      .map((symbol) => {
        const found = target(symbol);
        if (checker.isUnknownSymbol(found))
          throw new Error(`${specifier} exports ${symbol.name}, which does not exist.`);
        const value = isValue(symbol);
        return { name: symbol.name, isValue: value, declared: declare(found, value) };
      });
    const summary = /^(?:\/\/ (?!oxfmt-).*\n)*/
      .exec(source.text)![0]
      .replaceAll(/^\/\/ /gm, "")
      .trim();
    return { file, specifier, summary, exports: exports.toSorted(byName), unexported: [] };
  });

  const placed = new Set(entries.flatMap(({ exports }) => exports).map(({ declared }) => declared));
  for (const entry of entries) {
    const open = entry.exports.map(({ declared }) => declared);
    for (const declared of open) {
      if (declared.mentions.length === 0) declared.mentions.push(...mentionsOf(declared));
      for (const other of declared.mentions) {
        if (placed.has(other)) continue;
        placed.add(other);
        open.push(other);
        entry.unexported.push(other);
      }
    }
    entry.unexported.sort(byName);
  }
  return entries;
}
