import { readFileSync } from "node:fs";
import { join } from "node:path";

const page = readFileSync(join(import.meta.dirname, "../../../docs/guides/frameworks.md"), "utf8");
const blocks = [...page.matchAll(/```ts\n([\s\S]*?)```/g)].map((match) => match[1]!);

/** The guide's program for each framework, and the same program without Plexus, as its comments give it. */
export const PROGRAMS = blocks
  .filter((text) => text.includes("// was: "))
  .map((text) => ({
    order: /order (\w\d)\?/.exec(text)![1]!,
    hosted: text.replaceAll(" // new", "").replace(/\/\/ was: .*\n/, ""),
    plain: text.replaceAll(/.* \/\/ new\n/g, "").replace(/\/\/ was: (.*\n).*\n/, "$1"),
  }));
