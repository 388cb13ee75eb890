// The only file in this folder that runs in Node.js. The installed package ships the built files in its place.
import { readFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { build } from "rolldown";

const sources = join(import.meta.dirname, "..", "src");
const text = (file: string) => readFileSync(join(sources, file), "utf8");

/** Dagre's layout calls none of these, but its table of exports would keep them in the bundle. */
const UNUSED_ALGORITHMS =
  /\b(?:bellmanFord|dijkstra(?:All)?|findCycles|floydWarshall|prim|shortestPaths|tarjan):\(\)=>\w+,/g;

/** Makes the files that a browser loads, and names the modules that went into them. */
export async function site(): Promise<{ files: Record<string, string>; modules: string[] }> {
  const { output } = await build({
    input: join(sources, "main.tsx"),
    platform: "browser",
    tsconfig: false,
    resolve: {
      alias: {
        "decode-named-character-reference": join(sources, "markdown/entities.ts"),
        "micromark-util-html-tag-name": join(sources, "markdown/html-names.ts"),
        "unist-util-stringify-position": join(sources, "markdown/position.ts"),
      },
    },
    plugins: [
      {
        name: "unused-algorithms",
        transform: (code, id) =>
          id.includes("dagre") ? code.replace(UNUSED_ALGORITHMS, "") : null,
      },
    ],
    transform: {
      target: "es2022",
      // Calls of createElement take children as arguments, which is shorter than a property.
      jsx: { runtime: "classic", pragma: "jsxElement", pragmaFrag: "JsxFragment" },
      inject: { jsxElement: ["preact", "createElement"], JsxFragment: ["preact", "Fragment"] },
    },
    write: false,
    output: { format: "esm", minify: true, comments: false, codeSplitting: false },
  });
  return {
    files: {
      "index.html": text("index.html").replaceAll(/\n\s*/g, " "),
      "icon.svg": text("icon.svg"),
      "app.js": output[0].code,
      "app.css": styles(),
    },
    modules: output[0].moduleIds,
  };
}

/** All style sheets, those of the pages last. */
function styles(): string {
  const all = readdirSync(sources, { recursive: true, encoding: "utf8" })
    .filter((file) => file.endsWith(".css"))
    .toSorted();
  return [...new Set([...all.filter((file) => /^(frame|ui)\b/.test(file)), ...all])]
    .map(text)
    .join("")
    .replaceAll(/\/\*.*?\*\//gs, "")
    .replaceAll(/("[^"]*")|\s*([{};,>])\s*|(:)\s+/g, "$1$2$3")
    .replaceAll(";}", "}");
}
