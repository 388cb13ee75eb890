import { globSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { INDEX, allEntries, readContents } from "../packages/bundle/src/manual/contents.ts";
import { llmsTxt } from "../packages/bundle/src/manual/llms-txt.ts";
import { deadLinks } from "../site/dead-links.ts";
import { siteFiles } from "../site/stage.ts";

/* The build of the site takes too long for this suite. `npm run release` runs it. */

const root = join(import.meta.dirname, "..");

function folderWith(files: Record<string, string>): string {
  const folder = mkdtempSync(join(tmpdir(), "plexus-manual-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), text);
  }
  return folder;
}

test("every page under docs is in the index, and so in the sidebar and in llms.txt", () => {
  const entries = readContents(root).flatMap(allEntries);
  const listed = new Set([INDEX, ...entries.map(({ path }) => path)]);
  const pages = globSync("docs/**/*.md", { cwd: root });
  expect(pages.length).toBeGreaterThan(50);
  expect(pages.filter((page) => !listed.has(page))).toEqual([]);
});

test("the path at the top of the index has at most 30,000 words, code included", () => {
  const { title, entries } = readContents(root)[0]!;
  const words = entries.flatMap(({ path }) => readFileSync(join(root, path), "utf8").match(/\S+/g));
  expect(title).toMatch(/^The path/);
  expect(readFileSync(join(root, INDEX), "utf8")).toContain(`The first ${entries.length} pages`);
  expect(words.length).toBeLessThanOrEqual(30_000);
});

test("llms.txt has the sections of the index, the pages of a listed folder, and no page that is left out", () => {
  const folder = folderWith({
    [INDEX]: [
      "# Manual",
      "## Guides",
      "Begin with [tasks](tasks.md).",
      "- [Tasks](tasks.md#retries): how [a task](tasks.md) is retried\n- [Decisions](decisions/)",
      "## Project",
      "- [Contributing](../CONTRIBUTING.md): how to help",
    ].join("\n\n"),
    "docs/tasks.md": "# Tasks",
    "docs/decisions/codec.md": "# The `codec`",
    "CONTRIBUTING.md": "# Contributing",
  });

  const text = llmsTxt(folder, (path) => (path.startsWith("docs/") ? `../${path}` : undefined));

  expect(text).toMatch(/^# Plexus\n\n> \S/);
  expect(text.slice(text.indexOf("## "))).toBe(
    "## Guides\n\n- [Tasks](../docs/tasks.md#retries): how a task is retried\n- [The codec](../docs/decisions/codec.md)\n",
  );
});

test("the site takes in the pages, sources and folders that its pages link to, and leaves code as it is", () => {
  const code = "`a[0](b)`\n\n```ts\nhandlers[name](input);\n```\n";
  const files = siteFiles(
    folderWith({
      "README.md": "[`docs`](docs/README.md)",
      [INDEX]: `[image](../deploy#size), [tests](../test/)\n\n${code}`,
      "deploy/README.md": "[license](../LICENSE)",
      "test/a.test.ts": "a source",
      LICENSE: "a license",
      "unlinked.md": "",
    }),
  );

  expect(Object.fromEntries([...files].map(([path, text]) => [path, String(text)]))).toEqual({
    "index.md": "[`docs`](./docs/index.md)",
    "docs/index.md": `[image](../deploy/index.md#size), [tests](../test/index.md)\n\n${code}`,
    "deploy/index.md": "[license](../LICENSE.txt)",
    "test/index.md": "# The folder `test`\n\n- [`a.test.ts`](./a.test.ts.txt)\n",
    "test/a.test.ts.txt": "a source",
    "LICENSE.txt": "a license",
    "llms.txt": expect.stringContaining("# Plexus"),
  });
});

test("the build of the site names each link that leads to no file or no anchor", () => {
  const sources = folderWith({ "README.md": "[gone](gone.md)", [INDEX]: "" });
  expect(() => siteFiles(sources)).toThrow("README.md: gone.md");

  const good = ["/manual/", "../#top", "#own", "../a.txt", "https://example.com/#x"];
  const dead = ["../#bottom", "b.html", "/a.txt"];
  const links = [...good, ...dead].map((link) => `<a href="${link}">`).join("");
  const built = folderWith({
    "index.html": '<h1 id="top">',
    "docs/a.html": `<h1 id="own">${links}`,
    "a.txt": "",
  });
  expect(deadLinks(built, "/manual/")).toEqual(dead.map((link) => `docs/a.html: ${link}`));
});
