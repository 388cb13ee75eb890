import { chmodSync, existsSync, mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { openRepository } from "@plexus/crew";
import { startBroker, type StubBehaviour } from "@plexus/testing";
import { afterAll, afterEach, beforeEach, expect, test, vi } from "vitest";
import { crewProject, fingerprint, gitIn } from "../../support/own-crew.ts";
import { sized } from "../../support/size.ts";
import { FRUIT, adding, says, scriptOf, stepOf } from "./fixtures.ts";

const broker = await startBroker();
afterAll(() => broker[Symbol.asyncDispose]());

beforeEach(() => {
  vi.stubEnv("GIT_CONFIG_GLOBAL", "/dev/null");
  vi.stubEnv("GIT_CONFIG_NOSYSTEM", "1");
  for (const name of ["AUTHOR_NAME", "AUTHOR_EMAIL", "COMMITTER_NAME", "COMMITTER_EMAIL"])
    vi.stubEnv(`GIT_${name}`, undefined);
});
afterEach(() => void vi.unstubAllEnvs());

type Call = readonly [name: string, input: unknown];

const BRANCH = "crew/do-it";
const COMMIT: Call = ["commit", { message: "Change" }];
const write = (path: string, content = "x\n"): Call => ["write_file", { path, content }];
const move = (path: string, to: string): Call => ["move_file", { path, to }];
const remove = (path: string): Call => ["delete_file", { path }];
const edit = (path: string, old: string, next: string): Call => [
  "edit_file",
  { path, old_text: old, new_text: next },
];

/** A project whose one implementer makes these calls, those of one step at once. */
async function working(files: Record<string, string>, ...steps: Call[][]) {
  const project = await crewProject(files, scriptOf({ title: "Work", rules: {} }));
  project.server.always((request): StubBehaviour => {
    if (!says(request, "Your task: Work")) return project.answer(request);
    const toolCalls = steps[stepOf(request) - 1]?.map(([name, input]) => ({ name, input }));
    return { kind: "reply", ...(toolCalls ? { toolCalls } : { text: "Done." }) };
  });
  return Object.assign(project, {
    told: () => project.server.calls.map((call) => JSON.stringify(call)).join("\n"),
    modes: (commit = BRANCH) =>
      Object.fromEntries(
        project
          .git("ls-tree", "-r", commit)
          .trim()
          .split("\n")
          .map((line) => [line.split("\t")[1], line.slice(3, 6)]),
      ) as Record<string, string>,
  });
}

function put(root: string, files: Record<string, string>): void {
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  }
}

test.each([{}, ...sized([], [{ sandbox: "copy" as const }])])(
  "a moved file keeps its mode, in the tests and on the branch, with %j",
  async (settings) => {
    const check =
      "test ! -e tools/ship || { test -x tools/ship -a ! -x lib/main.py && echo kept; }";
    await using project = await working(
      {
        deploy: "make all\n",
        "main.py": "#!/usr/bin/python3\n",
        left: "left\n",
        right: "right\n",
        retyped: "exec true\n",
        hop: "hop\n",
      },
      [
        edit("deploy", "make all", "something else entirely"),
        move("deploy", "tools/ship"),
        move("main.py", "lib/main.py"),
        edit("left", "left", "was left"),
        move("hop", "hopped"),
        ["run_tests", {}],
      ],
      [COMMIT],
      [
        move("left", "spare"),
        move("right", "left"),
        move("spare", "right"),
        move("hopped", "far/away"),
        edit("far/away", "hop", "landed"),
        remove("retyped"),
        write("bin/retyped", "exec true\n"),
        write("new.sh", "#!/bin/sh\n"),
        write("hopped"),
        COMMIT,
      ],
    );
    for (const path of ["deploy", "left", "retyped", "hop"])
      chmodSync(join(project.root, path), 0o755);
    project.git("commit", "-am", "Modes");

    const report = await project.run(broker, { settings: { ...settings, test: [check] } });

    expect(report.tests[0]).toMatchObject({ status: "passed" });
    expect(report.tests[0]!.output).toContain("kept");
    expect(project.told()).toMatch(/by implementer-1 at version \d+: passed/);
    expect(project.git("show", `${BRANCH}:far/away`)).toBe("landed\n");
    expect(project.modes(`${BRANCH}~`)).toMatchObject({ left: "755", right: "644", hopped: "755" });
    expect(project.modes()).toMatchObject({
      "tools/ship": "755",
      "lib/main.py": "644",
      left: "644",
      right: "755",
      "far/away": "755",
      "bin/retyped": "755",
      "new.sh": "755",
    });
  },
);

test("a command sees the moves before it in its step, and what it leaves is stored by the same rules", async () => {
  const command = "./bin/make";
  await using project = await working(
    { ".gitattributes": "* text\n", make: "printf 'a\\r\\n' | tee out.txt > .env\n" },
    [move("make", "bin/make"), ["run_command", { command, keep: ["out.txt", ".env"] }], COMMIT],
  );
  chmodSync(join(project.root, "make"), 0o755);
  project.git("commit", "-am", "Mode");
  await project.run(broker, { settings: { allow: [command] } });
  expect(Object.keys(project.modes())).toEqual([".gitattributes", "bin/make", "out.txt"]);
  expect(project.git("show", `${BRANCH}:out.txt`)).toBe("a\n");
});

test("files and folders are renamed in their case alone, also where git ignores case", async () => {
  await using project = await working(
    { "Readme.MD": "hi\n", "Lib/a.c": "a\n", "Lib/b.c": "b\n", "docs/x.md": "x\n" },
    [move("Readme.MD", "README.md"), move("Lib/a.c", "lib/a.c"), write("Docs/y.md")],
    [COMMIT],
    [move("Lib/b.c", "lib/b.c"), write("lib/c.c")],
    [COMMIT],
  );
  project.git("config", "core.ignorecase", "true");
  await project.run(broker);
  expect(Object.keys(project.modes())).toEqual([
    "README.md",
    "docs/x.md",
    "lib/a.c",
    "lib/b.c",
    "lib/c.c",
  ]);
  expect(project.told()).toContain("The folder Docs is spelled docs here.");
});

test.each(["false", "input"])(
  "the branch has the tree that git add makes of the same files, with core.autocrlf %s",
  async (autocrlf) => {
    const dos = "één\r\ntwo\r\n";
    const written = {
      "plain.md": dos,
      "run.cmd": dos,
      "unix.cmd": "one\ntwo\n",
      "a.sh": dos,
      "a.dat": dos,
      "a.old": dos,
      "a.own": dos,
      "a.late": dos,
      "a.c": "/* $Id: 12ab $ */\r\n",
      "mixed.auto": "one\r\ntwo\n",
      "lone.auto": "one\rtwo\r\n",
      "lone.sh": "one\rtwo\r\n",
      "bell.auto": "\u0007\r\n",
      "ended.auto": "one\r\n\u001A",
      "raw/b.sh": dos,
      "freed/c.sh": dos,
      "raw/.gitattributes": "*.sh -text\n",
    };
    const late = { ".gitattributes": "*.late text\n" };
    await using project = await working(
      { "app/kept.auto": dos, "app/moved.auto": "m\r\n", "app/freed/.gitattributes": "* -text\n" },
      [
        ...Object.entries(written).map(([path, text]) => write(path, text)),
        edit("kept.auto", "two", "2"),
        move("moved.auto", "there.auto"),
        remove("freed/.gitattributes"),
      ],
      [COMMIT],
      [write(".gitattributes", late[".gitattributes"])],
      [COMMIT],
    );
    const { root, git, home } = project;
    put(root, {
      ".gitattributes":
        "*.cmd eol=crlf\napp/**/*.sh text eol=lf\n*.dat binary\n*.old crlf=input\n*.auto text=auto\n*.c ident\n",
      ".git/info/attributes": "*.own text\n",
    });
    git("add", ".gitattributes");
    git("commit", "-m", "Attributes");
    git("config", "core.autocrlf", autocrlf);
    git("config", "core.splitIndex", "true");
    const twin = join(home, "twin");
    git("worktree", "add", twin);
    put(root, { ".gitattributes": "* -text\n" }); // not committed, so it does not count
    const before = fingerprint(root);

    const report = await project.run(broker, {
      repository: await openRepository(join(root, "app")),
      settings: { test: ["test ! -e a.sh || wc -c < a.sh"] },
    });

    expect(fingerprint(root)).toEqual(before);
    expect(report.tests[0]!.output.trim()).toBe(String(Buffer.byteLength("één\ntwo\n")));
    gitIn(twin, "mv", "app/moved.auto", "app/there.auto");
    gitIn(twin, "rm", "app/freed/.gitattributes");
    put(join(twin, "app"), { ...written, ...late, "kept.auto": "één\r\n2\r\n" });
    gitIn(twin, "add", "-A");
    expect(git("ls-tree", "-r", BRANCH)).toBe(
      git("ls-tree", "-r", gitIn(twin, "write-tree").trim()),
    );
  },
);

test("no file is made with the name of a secret or under a filter, and no filter runs", async () => {
  const refused = [".env", "api/.ENV.production", "tls/site.pem", "id_ed25519", "ci/.npmrc"];
  await using project = await working(
    {
      ".gitattributes": "vault/** filter=seal\n*.csv filter=lfs\nopen.csv -filter\n",
      "notes.txt": "notes\n",
      "vault/old.txt": "sealed\n",
    },
    [
      ...[...refused, "vault/new.txt", "rows.csv"].flatMap((path) => [
        write(path),
        move("notes.txt", path),
      ]),
      write(".env.example"),
      write("open.csv", "a\r\n"),
      move("vault/old.txt", "vault/older.txt"),
    ],
    [COMMIT],
  );
  const ran = join(project.home, "ran");
  project.git("config", "filter.lfs.clean", `touch '${ran}'; cat`);
  await project.run(broker);
  expect(Object.keys(project.modes())).toEqual([
    ".env.example",
    ".gitattributes",
    "notes.txt",
    "open.csv",
    "vault/older.txt",
  ]);
  for (const path of refused) expect(project.told()).toContain(`${path} is named like a secret`);
  expect(project.told()).toContain("git passes rows.csv through the filter");
  expect(existsSync(ran)).toBe(false);
});

test("the person is the author as git knows them, the agent is in a trailer, and a resumed run keeps its commits", async () => {
  await using project = await crewProject(FRUIT, scriptOf(adding("kiwi")));
  const { git, home } = project;
  const signed = () =>
    git("log", "-1", "--date=format:%z", "--format=%an <%ae> %ad|%cn <%ce>|%(trailers)", BRANCH);
  git("config", "user.useConfigOnly", "true");
  await project.run(broker);
  expect(signed()).toMatch(/^implementer-1 <implementer-1@crew\.plexus>/);

  put(home, { settings: "[user]\nname = Zoë Ng\nemail = zoe@home.invalid\n" });
  vi.stubEnv("GIT_CONFIG_GLOBAL", join(home, "settings"));
  vi.stubEnv("GIT_COMMITTER_NAME", "Build");
  vi.stubEnv("TZ", "Asia/Kolkata");
  git("config", "user.email", "zoe@work.invalid");
  await project.run(broker);
  expect(signed().trim()).toBe(
    "Zoë Ng <zoe@work.invalid> +0530|Build <zoe@work.invalid>|Plexus-Crew: implementer-1",
  );

  const tip = git("rev-parse", BRANCH);
  vi.stubEnv("TZ", "UTC");
  await project.run(broker);
  expect(git("rev-parse", BRANCH)).toBe(tip);
  git("fsck", "--strict");
});
