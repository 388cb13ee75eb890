import module from "node:module";
import { compileFunction } from "node:vm";

const IMPORT = /^import\s+(?:([\w$]+)\s*,?\s*)?(?:\{([^}]*)\}\s*)?from\s*(["'][^"'\n]+["'])/gm;
/** Valid TypeScript that is more than types, such as an enum. */
const UNSUPPORTED = Symbol("unsupported");

/** How a file is loaded. */
export interface Compiled {
  readonly isModule: boolean;
  /** Its JavaScript. Absent if Node should load the file itself, which includes reporting its syntax errors. */
  readonly source?: string;
}

/** Compiles the TypeScript that Node does not run: enums, parameter properties, JSX, and imports of types without the word `type`. */
export function compiled(
  file: string,
  text: string,
  isVerbatim: boolean,
  isBundled: boolean,
): Compiled {
  if (file.endsWith(".js")) return { isModule: !isCommonJs(text) };
  const mayHaveJsx = file.endsWith("x");
  const stripped = withoutTypes(text); // keeps the lines and columns for stack traces
  const code = stripped === UNSUPPORTED ? withEsbuild(file, text, "ts") : stripped;
  if (code === undefined)
    return { isModule: true, ...(mayHaveJsx && { source: withEsbuild(file, text, "tsx") }) };
  if (!mayHaveJsx && isCommonJs(code)) return { isModule: false };
  // Such an import may have been written for Node, which runs the module for its side effects.
  const isForNode = (specifier: string) =>
    /\.(?:[cm]?[jt]s|json)$/.test(specifier) || (!isBundled && isInstalled(specifier, file));
  const source = isVerbatim ? code : withoutUnusedImports(code, isForNode);
  return { isModule: true, ...((mayHaveJsx || source !== stripped) && { source }) };
}

function isInstalled(specifier: string, importer: string): boolean {
  try {
    return !specifier.startsWith(".") && module.createRequire(importer).resolve(specifier) !== "";
  } catch {
    return false;
  }
}

function isCommonJs(code: string): boolean {
  try {
    compileFunction(code);
    return true;
  } catch {
    return false;
  }
}

/** Returns undefined if the text does not parse, and `UNSUPPORTED` if it needs a compiler. */
function withoutTypes(text: string): string | typeof UNSUPPORTED | undefined {
  // Node warns that this function is experimental, which a user can do nothing about.
  const emitWarning = Object.getOwnPropertyDescriptor(process, "emitWarning")!;
  process.emitWarning = () => undefined;
  try {
    return module.stripTypeScriptTypes(text);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    return code === "ERR_UNSUPPORTED_TYPESCRIPT_SYNTAX" ? UNSUPPORTED : undefined;
  } finally {
    Object.defineProperty(process, "emitWarning", emitWarning);
  }
}

function withoutUnusedImports(code: string, isForNode: (specifier: string) => boolean): string {
  return code.replaceAll(
    IMPORT,
    (whole, main: string | undefined, list: string | undefined, from: string, at: number) => {
      const replacedBy = (text: string) => code.slice(0, at) + text + code.slice(at + whole.length);
      const isUsed = (binding: string) =>
        usesVariable(replacedBy(`import ${from}`), binding.split(/\s/).at(-1)!);
      const named = (list ?? "")
        .replaceAll(/\/\/.*|\/\*[^]*?\*\//g, "")
        .split(",")
        .map((one) => one.trim())
        .filter(Boolean);
      const all = [...(main ? [`default as ${main}`] : []), ...named];
      const used = all.filter(isUsed);
      if (used.length > 0 && used.length === all.length) return whole;
      if (parses(replacedBy("finally"))) return whole; // the statement is part of a template or a comment
      const lines = whole.replaceAll(/[^\n]/g, "");
      const isKept = used.length > 0 || isForNode(from.slice(1, -1));
      return isKept ? `import {${used.join()}${lines}} from ${from}` : lines;
    },
  );
}

/** Puts a reserved word in the name's place. The code still parses if the name occurs only in strings, comments and property names. */
function usesVariable(code: string, name: string): boolean {
  const word = String.raw`(?<![\w$])${name.replaceAll("$", "[$]")}(?![\w$])`;
  // The parser also accepts a reserved word as a shorthand property, and in a list of exports.
  const listed = new RegExp(String.raw`(?:^|[{,/])[ \t]*${word}\s*(?:[,}/]|as\b)`, "m");
  return listed.test(code) || !parses(code.replaceAll(new RegExp(word, "g"), "finally"));
}

function parses(code: string): boolean {
  return withoutTypes(code) !== undefined;
}

function withEsbuild(file: string, text: string, loader: "ts" | "tsx"): string {
  const require = module.createRequire(file);
  let esbuild: { transformSync(text: string, options: object): { code: string } };
  try {
    esbuild = require("esbuild") as typeof esbuild;
  } catch (cause) {
    const what = loader === "tsx" ? "The JSX" : "An enum, namespace or parameter property";
    throw new Error(`${what} in ${file} needs a compiler. Run: npm install --save-dev esbuild`, {
      cause,
    });
  }
  // The caller decides which imports of a file without JSX are kept.
  const tsconfigRaw = { compilerOptions: { verbatimModuleSyntax: loader === "ts" } };
  return esbuild.transformSync(text, { loader, jsx: "automatic", sourcefile: file, tsconfigRaw })
    .code;
}
