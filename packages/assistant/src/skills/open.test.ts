import { realpathSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { tool } from "@plexus/llm";
import { expect, test } from "vitest";
import { z } from "zod";
import { folderWith, skillFile } from "../../../../test/support/skills.ts";
import { assistant, type AssistantOptions } from "../assistant.ts";
import { baseFolders, locate } from "./location.ts";
import { openSkills } from "./open.ts";

async function open(skills: NonNullable<AssistantOptions["skills"]>, more: AssistantOptions = {}) {
  const warnings: string[] = [];
  const log = { warn: (_: object, text: string) => void warnings.push(text) };
  const offer = (await openSkills(assistant("shop", { ...more, skills }), log))!;
  const call = { key: "", signal: new AbortController().signal };
  const read = async (path: string) => offer.tools[1]!.run({ skill: "refunds", path }, call);
  return { ...offer, warnings, read };
}

const refuse = (problem: string): never => {
  throw new Error(problem);
};
const PLAIN = "---\nname: refunds\ndescription: Für Geld zurück\n---\n\nOne\n---\nTwo\n";
const described = (yaml: string) => PLAIN.replace("Für Geld zurück", yaml);

test.each([
  ["a byte order mark", `\uFEFF${PLAIN}`],
  ["CRLF", PLAIN.replaceAll("\n", "\r\n")],
  ["CR", PLAIN.replaceAll("\n", "\r")],
  ["blank lines and trailing spaces", `\n\n${PLAIN.replace("---", "--- ")}`],
  ["a folded description", described(">-\n  Für Geld\n  zurück")],
  ["a literal description", described("|\n  Für Geld\n  zurück")],
  ["a continued description", described("Für Geld\n  zurück # a comment")],
  ["optional fields", described('"Für Geld zurück"\nlicense: MIT\nmetadata:\n  version: 1.0')],
])("a SKILL.md with %s is read like a plain one", async (_, content) => {
  const { catalog, texts, warnings } = await open(folderWith({ "any/SKILL.md": content }));
  expect(catalog.split("\n").slice(1)).toEqual(["- refunds: Für Geld zurück"]);
  expect(texts.get("refunds")).toBe('<skill name="refunds">\nOne\n---\nTwo\n</skill>');
  expect(warnings).toEqual([]);
});

test.each([
  ["", /no front matter/],
  ["# Refunds", /no front matter/],
  ["---\nname: refunds\n", /no line --- at the end/],
  ["---\n---\nText", /needs the fields/],
  [described(""), /text as the description/],
  [described("[a, b]"), /text as the description/],
  [described("Use when: asked"), /line 3.*in quotes/],
  [PLAIN.replace(" ", "\u00A0"), /no-break space/],
  [described("Ticket #5"), /YAML comment/],
  [described("a\nname: other"), /unique/],
  [described("x".repeat(4_097)), /more than 4096/],
  [PLAIN.replace("refunds", "../Refunds"), /lowercase/],
  [Buffer.from(PLAIN, "latin1"), /not in UTF-8/],
  [Buffer.from(`\uFEFF${PLAIN}`, "utf16le"), /not in UTF-8/],
  [Buffer.from(PLAIN, "utf16le"), /not in UTF-8/],
  [PLAIN + "x".repeat(300_000), /limit is 262144/],
])("bad skill %# is refused with the name of its file", async (content, reason) => {
  const folder = folderWith({ "bad/SKILL.md": content });
  await expect(open(folder)).rejects.toMatchObject({
    code: "INVALID_CONTRACT",
    message: expect.stringMatching(new RegExp(`bad/SKILL\\.md .*${reason.source}`)),
  });
});

test("skills come from lists, URLs, nested folders and single skills, and nothing is dropped silently", async () => {
  const folder = folderWith({
    "all/team/b/skill.md": described("x\nallowed-tools: Bash").replace("refunds", "2024"),
    "all/manual/SKILL.md": described("x\ndisable-model-invocation: true"),
    "all/loose.md": PLAIN,
    "all/README.md": "",
    "one/SKILL.md": skillFile("a"),
  });
  const { texts, warnings } = await open([pathToFileURL(`${folder}/all`), `${folder}/one`]);
  expect([...texts.keys()]).toEqual(["2024", "a"]);
  expect(warnings.join("\n")).toMatch(/^.*loose\.md is not.*\n.*not offered.*\n.*allowed-tools\.$/);
});

test("a missing or empty folder, a repeated name and a taken tool name are refused", async () => {
  const folder = folderWith({ "a/SKILL.md": PLAIN, "b/SKILL.md": PLAIN, "c/notes.md": "" });
  await expect(open(`${folder}/none`)).rejects.toThrow(/no folder of skills at .*none/);
  await expect(open(`${folder}/c`)).rejects.toThrow(/has no skill/);
  await expect(open(folder)).rejects.toThrow(/a\/SKILL.md and .*b\/SKILL.md both/);
  const tools = [tool("load_skill", { description: "", input: z.object({}), run: () => 1 })];
  await expect(open(`${folder}/a`, { tools })).rejects.toThrow(/Two tools/);
});

test("a definition checks the form of skills, and reads no folder", () => {
  expect(assistant("shop", { skills: "./nowhere" }).skills).toBe("./nowhere");
  for (const skills of ["", [1], null, "https://example.com/skills"]) {
    expect(() => assistant("shop", { skills } as never)).toThrow(/skills (?:is|are)/);
  }
});

test("the model reads only the text files inside a skill's folder", async () => {
  const folder = folderWith({
    "outside.md": "outside",
    "skills/other/SKILL.md": skillFile("other"),
    "skills/other/shared.md": "shared",
    "skills/refunds/SKILL.md": PLAIN,
    "skills/refunds/.env": "hidden",
    "skills/refunds/references/rates.md": "5 %",
    "skills/refunds/assets/logo.png": Buffer.from([0x89, 0x50, 0, 0]),
    "skills/refunds/assets/large.csv": "x".repeat(300_000),
  });
  const link = (target: string, name: string) =>
    symlinkSync(target, join(folder, "skills/refunds", name));
  link("../../outside.md", "out.md");
  link("../..", "up");
  link("../other/shared.md", "shared.md");
  link(".", "loop");
  link("nothing", "broken");
  const { read, texts, warnings } = await open(`${folder}/skills`);
  expect(texts.get("refunds")!.match(/^- .*/gm)).toEqual(["- references/rates.md", "- shared.md"]);
  expect(warnings).toHaveLength(2);
  expect([await read(".\\references/rates.md"), await read("shared.md")]).toEqual([
    "5 %",
    "shared",
  ]);
  const refusals: [RegExp, ...string[]][] = [
    [/outside the skill/, "../other/shared.md", "a/../../../outside.md", "..\\..\\outside.md"],
    [/outside the skill/, `${folder}/outside.md`, `file://${folder}/outside.md`, "C:\\x"],
    [
      /not one of its files/,
      "%2e%2e/%2e%2e/outside.md",
      "shared.md\0",
      ".env",
      "up/outside.md",
      "",
    ],
    [/link that leaves/, "out.md"],
    [/broken link/, "broken", "loop"],
    [/binary/, "assets/logo.png"],
    [/300000 bytes/, "assets/large.csv"],
  ];
  for (const [reason, ...paths] of refusals) {
    for (const path of paths) await expect(read(path)).rejects.toThrow(reason);
  }
  symlinkSync("..", join(folder, "skills/linked"));
  await expect(open(`${folder}/skills`)).rejects.toThrow(/linked is a link that leaves/);
});

test("a relative path finds one folder whether a script starts in its own folder or in the project", () => {
  const files = { "package.json": "{}", "agents/a.ts": "", "skills/x": "", "agents/own/x": "" };
  const project = realpathSync(folderWith({ ...files, "both/x": "", "agents/both/x": "" }));
  for (const cwd of [project, join(project, "agents")]) {
    const bases = baseFolders(cwd, join(project, "agents/a.ts"));
    expect(locate("./skills", refuse, bases)).toBe(join(project, "skills"));
    expect(locate("./own", refuse, bases)).toBe(join(project, "agents/own"));
    expect(() => locate("./both", refuse, bases)).toThrow(/could be/);
  }
});
