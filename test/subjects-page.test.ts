import { readFileSync } from "node:fs";
import { createSubjects } from "@plexus/core";
import { permissionTable } from "@plexus/mesh";
import { expect, test } from "vitest";

const page = readFileSync(
  new URL("../docs/reference/subjects-and-permissions.md", import.meta.url),
  "utf8",
);

interface Documented {
  readonly publish: Set<string>;
  readonly subscribe: Set<string>;
}

/** The page's activities: a line with its name and those that it includes, then subjects behind `publish` and `subscribe`. */
function documentedActivities(): Map<string, Documented> {
  const block = page.split("```text\n")[1]!.split("```")[0]!;
  const found = new Map<string, Documented>();
  for (const text of block.trim().split("\n\n")) {
    const [first = "", ...lines] = text.split("\n");
    const [activity = "", included = ""] = first.replace(/, and$/, "").split(": as ");
    const subjects = { publish: new Set<string>(), subscribe: new Set<string>() };
    for (const name of included.split(", ").filter((one) => one !== "")) {
      for (const verb of ["publish", "subscribe"] as const)
        for (const subject of found.get(name)![verb]) subjects[verb].add(subject);
    }
    let verb: keyof Documented = "publish";
    for (const line of lines) {
      const words = line.trim().split(/ +/);
      if (words.length === 2) verb = words[0] as keyof Documented;
      subjects[verb].add(words.at(-1)!);
    }
    found.set(activity, subjects);
  }
  return found;
}

test("the page lists the permissions that each activity takes", () => {
  const existing = permissionTable({ name: "<name>" }).map(
    ({ activity, publish, subscribe }) =>
      [activity, { publish: new Set(publish), subscribe: new Set(subscribe) }] as const,
  );
  expect(documentedActivities()).toEqual(new Map(existing));
});

test("the page lists every subject of a mesh", () => {
  const subjects = createSubjects("plexus");
  const own: Record<string, unknown> = { ...subjects.of("x") };
  const { canceled, lane } = own; // only isolated agents have these
  const documented = [...page.matchAll(/^((?:plexus\.|_INBOX)\S*) {2}/gm)].map((row) =>
    row[1]!.replaceAll(/<\w+>/g, "x"),
  );
  const existing = Object.entries({ ...subjects, canceled, lane })
    .filter(([name]) => !["mesh", "owner", "root", "of", "stream", "logOf"].includes(name)) // no subjects
    .map(([, subject]: [string, unknown]) =>
      typeof subject === "string"
        ? subject
        : (subject as (...parts: string[]) => string)(
            ...Array.from({ length: (subject as () => string).length }, () => "x"),
          ),
    );
  expect(new Set(documented)).toEqual(new Set(existing));
});
