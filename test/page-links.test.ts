import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, test } from "vitest";
import { isPacked } from "../packages/bundle/src/build/layout.ts";

const root = join(import.meta.dirname, "..");
const pages = execFileSync("git", ["ls-files", "*.md"], { cwd: root, encoding: "utf8" })
  .split("\n")
  .filter((page) => page !== "" && existsSync(join(root, page)));

const anchors = new Map<string, Set<string>>();

/** The anchors of a page's headings, as GitHub makes them. */
function anchorsOf(page: string): Set<string> {
  if (anchors.has(page)) return anchors.get(page)!;
  const text = readFileSync(page, "utf8").replaceAll(/```[\s\S]*?```/g, "");
  const found = new Set(
    [...text.matchAll(/^#+ (.+)$/gm)].map(([, heading]) =>
      heading!
        .toLowerCase()
        .replaceAll(/\[([^\]]*)\]\([^)]*\)/g, "$1")
        .replaceAll(/[^\p{L}\p{N}\s_-]/gu, "")
        .trim()
        .replaceAll(/\s/g, "-"),
    ),
  );
  anchors.set(page, found);
  return found;
}

/** The relative links of a page. */
function linksOf(page: string): string[] {
  const text = readFileSync(join(root, page), "utf8").replaceAll(/```[\s\S]*?```/g, "");
  return [...text.matchAll(/\]\(([^)\s]+)\)/g)]
    .map(([, link]) => link!)
    .filter((link) => !/^[a-z]+:/.test(link));
}

/** Links of a page that lead nowhere. */
function brokenLinks(page: string, links = linksOf(page)): string[] {
  return links
    .filter((link) => {
      const [path = "", anchor] = link.split("#");
      const target = path === "" ? join(root, page) : join(root, dirname(page), path);
      if (!existsSync(target)) return true;
      return anchor !== undefined && target.endsWith(".md") && !anchorsOf(target).has(anchor);
    })
    .map((link) => `${page}: ${link}`);
}

test("links between pages lead somewhere", () => {
  expect(pages.length).toBeGreaterThan(20);
  expect(pages.flatMap((page) => brokenLinks(page))).toEqual([]);
});

test("the package has each file that its pages link to, except the tests behind the guarantees", () => {
  const leadsOut = pages.filter(isPacked).flatMap((page) =>
    linksOf(page)
      .map((link) => link.split("#")[0]!)
      .filter((path) => path !== "")
      .map((path) => join(dirname(page), path))
      .filter((path) => !isPacked(path))
      .filter((path) => page !== "docs/guarantees.md" || !/^test\/|\.test\.ts$/.test(path))
      .map((path) => `${page}: ${path}`),
  );
  expect(leadsOut).toEqual([]);
});

test("the sources that pages name exist", () => {
  const current = pages.filter((page) => page !== "CHANGELOG.md"); // it names files as they were called in their release
  const missing = current.flatMap((page) =>
    [
      ...readFileSync(join(root, page), "utf8").matchAll(
        /(?:`|vitest run )((?:packages|test|scripts|deploy)\/[\w./-]+)`/g,
      ),
    ]
      .map(([, path]) => path!)
      .filter((path) => !existsSync(join(root, path)))
      .map((path) => `${page}: ${path}`),
  );
  expect(missing).toEqual([]);
});

test("each alert names a section of the manual", () => {
  const alerts = readFileSync(join(root, "deploy/monitoring/rules.yml"), "utf8").split("- alert:");
  const links = alerts.slice(1).map((alert) => /runbook: (\S+)/.exec(alert)?.[1] ?? alert);
  expect(brokenLinks("README.md", links)).toEqual([]);
});
