// Extracts a declaration's source without its implementation. Inferred types come from the compiler.
import * as ast from "typescript/ast";
import { NodeBuilderFlags, SymbolFlags, type Checker, type Type } from "typescript/sync";
import { commentOf } from "./docstring.ts";

/** One member of a class or an interface, or one of its overloads. */
export interface Member {
  readonly name: string;
  readonly comment: string;
  readonly code: string;
}

/** One declaration of a name. A function has one for each overload. */
export interface Signature {
  readonly kind: "function" | "class" | "const" | "interface" | "type";
  readonly comment: string;
  /** The declaration's source. For a class or an interface, only the part before its members. */
  readonly code: string;
  readonly members?: readonly Member[];
}

type Callable =
  | ast.FunctionDeclaration
  | ast.MethodDeclaration
  | ast.ConstructorDeclaration
  | ast.GetAccessorDeclaration
  | ast.SetAccessorDeclaration;

const WHOLE = NodeBuilderFlags.NoTruncation | NodeBuilderFlags.UseAliasDefinedOutsideCurrentScope;
const STRING_OR_COMMENT = /("(?:\\.|[^"\\])*"|`[^`]*`)|\s*\/\*[\s\S]*?\*\/|\s*\/\/.*/g;

/** Removes the comments from a signature; with `keep`, all but docstrings. */
export function withoutComments(code: string, keep?: "docstrings"): string {
  return code.replaceAll(STRING_OR_COMMENT, (found, text?: string) =>
    text !== undefined || (keep && found.trimStart().startsWith("/**")) ? found : "",
  );
}

/** The signatures of one name, from its declarations. */
export function signaturesOf(nodes: readonly ast.Node[], checker: Checker): Signature[] {
  const show = (type: Type | undefined, flags = 0): string =>
    checker.typeToString(type!, undefined, WHOLE | flags);

  function parameter(node: ast.ParameterDeclaration): string {
    if (node.initializer === undefined && ast.isIdentifier(node.name)) return node.getText();
    const name = ast.isIdentifier(node.name) ? node.name.text : nameFor(node);
    const inferred = () => show(checker.getTypeAtLocation(node));
    const optional = node.initializer ?? node.questionToken;
    return `${name}${optional ? "?" : ""}: ${node.type?.getText() ?? inferred()}`;
  }

  function callable(node: Callable): string {
    const head = textUpTo(node, node.parameters.pos).replace(/\basync |\*/g, "");
    const start = `${head}${node.parameters.map(parameter).join(", ")})`;
    if (ast.isConstructorDeclaration(node) || ast.isSetAccessorDeclaration(node))
      return `${start};`;
    const inferred = () =>
      show(checker.getReturnTypeOfSignature(checker.getSignatureFromDeclaration(node)));
    return `${start}: ${node.type?.getText() ?? inferred()};`;
  }

  function variable(node: ast.VariableDeclaration | ast.PropertyDeclaration): string {
    if (node.type !== undefined) return `${textUpTo(node, node.type.end)};`;
    return `${textUpTo(node, node.name.end)}: ${show(checker.getTypeAtLocation(node))};`;
  }

  function member(node: ast.Node): Member {
    const name = nameOf(node);
    const comment = commentOf(node);
    if (isCallable(node)) return { name, comment, code: callable(node) };
    if (ast.isPropertyDeclaration(node)) return { name, comment, code: variable(node) };
    return { name, comment, code: node.getText() };
  }

  /** Expands a type alias that is derived from a value, such as a schema, because `typeof …` tells a reader nothing. */
  function alias(node: ast.TypeAliasDeclaration): string {
    if (node.typeParameters || !/\btypeof /.test(node.type.getText())) return textUpTo(node);
    const type = checker.getTypeFromTypeNode(node.type);
    const properties = type.isObjectType() ? checker.getPropertiesOfType(type) : [];
    if (properties.length === 0 || checker.isArrayLikeType(type))
      return `type ${node.name.text} = ${show(type, NodeBuilderFlags.InTypeAlias)};`;
    const lines = properties.map((property) => {
      const declared = property.declarations[0]?.resolve();
      const name =
        JSON.stringify(property.name) + (property.flags & SymbolFlags.Optional ? "?" : "");
      return `${declared ? commentOf(declared) : ""}\n${name}: ${show(checker.getTypeOfSymbol(property))};`;
    });
    return `type ${node.name.text} = {\n${lines.map((line) => line.trim()).join("\n")}\n};`;
  }

  return withoutImplementations(nodes).map((node): Signature => {
    const comment = commentOf(ast.isVariableDeclaration(node) ? node.parent.parent : node);
    if (ast.isFunctionDeclaration(node)) return { kind: "function", comment, code: callable(node) };
    if (ast.isVariableDeclaration(node))
      return { kind: "const", comment, code: `const ${variable(node)}` };
    if (ast.isTypeAliasDeclaration(node)) return { kind: "type", comment, code: alias(node) };
    if (ast.isClassDeclaration(node) || ast.isInterfaceDeclaration(node)) {
      const all: readonly ast.Node[] = node.members;
      return {
        kind: ast.isClassDeclaration(node) ? "class" : "interface",
        comment,
        code: textUpTo(node, node.members.pos - 1).trim(),
        members: withoutImplementations(all.filter(isVisible)).map(member),
      };
    }
    throw new Error(`${node.getSourceFile().fileName}: cannot show ${textUpTo(node)}`);
  });
}

/** Invents a name for a destructured parameter: `contract` for a `Contract`, or else `options`. */
function nameFor({ type }: ast.ParameterDeclaration): string {
  const name = /^\w+$/.exec(type?.getText() ?? "")?.[0] ?? "Options";
  return name.endsWith("Options") ? "options" : name[0]!.toLowerCase() + name.slice(1);
}

function textUpTo(node: ast.Node, end = node.end): string {
  return node
    .getSourceFile()
    .text.slice(node.getStart(), end)
    .replace(/^export (?:declare )?/, "");
}

function nameOf(node: ast.Node): string {
  if (ast.isConstructorDeclaration(node)) return "constructor";
  return (node as { name?: ast.Node }).name?.getText() ?? "";
}

function isCallable(node: ast.Node): node is Callable {
  return (
    ast.isFunctionDeclaration(node) ||
    ast.isMethodDeclaration(node) ||
    ast.isConstructorDeclaration(node) ||
    ast.isGetAccessorDeclaration(node) ||
    ast.isSetAccessorDeclaration(node)
  );
}

function isVisible(member: ast.Node): boolean {
  return (
    !/^(?:private |protected |static \{|;)/.test(member.getText()) && nameOf(member)[0] !== "#"
  );
}

/** Drops the implementation of an overloaded function, because callers see only the overloads. */
function withoutImplementations(nodes: readonly ast.Node[]): ast.Node[] {
  const overloaded = new Set(nodes.filter((node) => isCallable(node) && !node.body).map(nameOf));
  return nodes.filter((node) => !(isCallable(node) && node.body && overloaded.has(nameOf(node))));
}
