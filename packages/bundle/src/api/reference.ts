// Generates the API reference for users: one page per entry point, with its public declarations and their docstrings.
import { codeOf, fenced, formatted } from "./code.ts";
import { examplesOf, isInternal, parseDocstring, type Docstring } from "./docstring.ts";
import { withoutComments, type Member, type Signature } from "./signature.ts";
import { type Declared, type Entry } from "./surface.ts";

/** The page and heading under which a declaration is described. */
interface Place {
  readonly page: string;
  readonly heading: string;
}

type Places = ReadonlyMap<Declared, Place>;

const NOTICE = "<!-- `npm run api` writes this page from the docstrings in the sources. -->";
/** Matches a very long inferred type. A contract's type spells out all its schemas, which would fill pages. */
const INFERRED_AT_LENGTH = /^((?:const \w+|function [\s\S]*?\)): \w+)<[\s\S]{2000,}$/;

const pageOf = ({ file }: Entry): string => `${file === "index" ? "plexus" : file}.md`;
const anchorOf = (heading: string): string =>
  heading
    .toLowerCase()
    .replaceAll(/[^\w -]/g, "")
    .replaceAll(" ", "-");
const isShown = ({ comment }: Member): boolean => !isInternal(parseDocstring(comment));
const supporting = ({ unexported }: Entry): Declared[] =>
  unexported.filter(({ docstring }) => !isInternal(docstring));

function placesOf(entries: readonly Entry[]): Places {
  const places = new Map<Declared, Place>();
  for (const entry of entries) {
    const taken = new Map<string, number>();
    const rest = supporting(entry).map((declared) => ({ name: declared.name, declared }));
    for (const { name, declared } of [...entry.exports, ...rest]) {
      if (places.has(declared)) continue;
      const title = `${declared.signatures[0]!.kind} ${name}`;
      const count = (taken.get(anchorOf(title)) ?? 0) + 1;
      taken.set(anchorOf(title), count);
      places.set(declared, {
        page: pageOf(entry),
        heading: count > 1 ? `${title} (${count})` : title,
      });
    }
  }
  return places;
}

function prose(docstring: Docstring): string[] {
  const items = docstring.tags.flatMap(({ name, text }) => {
    const line = text.replaceAll(/\s+/g, " ");
    if (name === "example") return [];
    if (name === "param") return line.replace(/^(\S+) /, "- `$1`: ");
    return `- ${name[0]!.toUpperCase()}${name.slice(1)} ${line}`;
  });
  const examples = examplesOf(docstring).map((code) => `Example:\n\n${fenced(code)}`);
  return [docstring.text, items.join("\n"), ...examples].filter(Boolean);
}

const firstSentence = ({ text }: Docstring): string =>
  text
    .replaceAll(/\s+/g, " ")
    .split(/(?<=\.) (?=[A-Z`])/)[0]!
    .replaceAll("|", "\\|");

/** Renders the members of a class, each under its own heading. */
async function membersOf(owner: string, members: readonly Member[]): Promise<string[]> {
  const parts: string[] = [];
  for (const [name, overloads] of Map.groupBy(members, (member) => member.name)) {
    parts.push(`#### ${owner}${name.startsWith("[") ? "" : "."}${name}`);
    for (const { code, comment } of overloads) {
      const lines = (await formatted(`class C {\n${withoutComments(code, "docstrings")}\n}`)).split(
        "\n",
      );
      const inner = lines.slice(1, -1).map((line) => line.slice(2));
      parts.push(fenced(inner.join("\n")), ...prose(parseDocstring(comment)));
    }
  }
  return parts;
}

async function describe(declared: Declared, signature: Signature): Promise<string[]> {
  const text = prose(parseDocstring(signature.comment));
  const [, short] = INFERRED_AT_LENGTH.exec(signature.code) ?? [];
  if (short !== undefined)
    return [fenced(await formatted(`${short};`)), "Its type arguments are left out here.", ...text];
  if (signature.kind !== "class") {
    const code = codeOf(signature, (one) =>
      isShown(one) ? `${one.comment}\n${one.code}`.trim() : "",
    );
    return [fenced(await formatted(withoutComments(code, "docstrings"))), ...text];
  }
  const members = await membersOf(declared.name, signature.members!.filter(isShown));
  return [
    fenced((await formatted(`${withoutComments(signature.code)} {}`)).slice(0, -2)),
    ...text,
    ...members,
  ];
}

async function page(entry: Entry, places: Places): Promise<string> {
  const here = pageOf(entry);
  function link(declared: Declared, name = declared.name): string {
    const place = places.get(declared)!;
    return `[\`${name}\`](${place.page === here ? "" : place.page}#${anchorOf(place.heading)})`;
  }
  async function section(title: string, all: readonly Declared[], lead = ""): Promise<string[]> {
    const parts = all
      .filter((declared) => places.get(declared)!.page === here)
      .map(async (declared) => {
        const named = declared.mentions.filter((other) => places.has(other));
        const signatures = declared.signatures.map((one) => describe(declared, one));
        const blocks = (await Promise.all(signatures)).flat();
        const firstMember = blocks.findIndex((block) => block.startsWith("#### "));
        const links = named.length > 0 ? `Types: ${named.map((one) => link(one)).join(", ")}` : "";
        const at = firstMember < 0 ? blocks.length : firstMember;
        return [`### ${places.get(declared)!.heading}`].concat(blocks.toSpliced(at, 0, links));
      });
    return parts.length === 0 ? [] : [`## ${title}`, lead, ...(await Promise.all(parts)).flat()];
  }

  const values = entry.exports.filter(({ isValue }) => isValue);
  const types = entry.exports.filter(({ isValue }) => !isValue);
  const rows = values.map(
    ({ name, declared }) => `| ${link(declared, name)} | ${firstSentence(declared.docstring)} |`,
  );
  const blocks = [
    `# \`${entry.specifier}\``,
    NOTICE,
    entry.summary,
    ["| value | what it is |", "| --- | --- |", ...rows].join("\n"),
    ...(await section(
      "Values",
      values.map(({ declared }) => declared),
    )),
    ...(await section(
      "Types",
      types.map(({ declared }) => declared),
      types.map(({ name, declared }) => link(declared, name)).join(", "),
    )),
    ...(await section(
      "Supporting types",
      supporting(entry),
      "The signatures above name these types. You cannot import them.",
    )),
  ];
  return `${blocks.filter(Boolean).join("\n\n")}\n`;
}

function contents(entries: readonly Entry[]): string {
  const rows = entries.map((entry) => {
    const values = entry.exports.filter(({ isValue }) => isValue).length;
    const about = firstSentence({ text: entry.summary, tags: [] });
    return `| [\`${entry.specifier}\`](${pageOf(entry)}) | ${about} | ${values} |`;
  });
  return `# API reference

${NOTICE}

| import from | contents | values |
| --- | --- | --- |
${rows.join("\n")}

These pages list everything that the package exports.
`;
}

/** The pages of the reference, by file name. */
export async function referenceOf(entries: readonly Entry[]): Promise<Map<string, string>> {
  const places = placesOf(entries);
  const pages = new Map([["README.md", contents(entries)]]);
  for (const entry of entries) pages.set(pageOf(entry), await page(entry, places));
  return pages;
}
