import { once } from "node:events";
import {
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { createServer, type AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { isAlive } from "../../../../test/support/cli.ts";
import { createRepository } from "../scripted/recording.ts";
import { refusalOf } from "./bubblewrap.ts";
import { Sandbox, type SandboxOptions } from "./sandbox.ts";

const home = realpathSync(mkdtempSync(join(tmpdir(), "plexus-sandbox-")));
afterAll(() => rmSync(home, { recursive: true, force: true }));
const repository = await createRepository(join(home, "project"), {
  ".gitignore": "node_modules\n.env\ndata.txt\n",
  ".gitattributes": "*.bat text eol=crlf\n",
  "src/a.txt": "old ",
  "node_modules/dep/index.txt": "dep ",
  "data.txt": "data ",
  ".env": "synthetic",
});
const { root } = repository;
symlinkSync("../src", join(root, "node_modules/own"));
const refusal = await refusalOf("bwrap --unshare-all --ro-bind / / --proc /proc".split(" "));
// In CI the tests insist on bubblewrap.
const skipsBubblewrap = refusal !== undefined && process.env["CI"] !== "true";
if (skipsBubblewrap) process.stderr.write(`SKIPPED: the tests of bubblewrap: ${refusal}\n`);
const { signal } = new AbortController();

async function run(options: Partial<SandboxOptions>, ...commands: string[]) {
  await using sandbox = await Sandbox.open(repository, join(home, "scratch"), {
    testTimeoutMs: 30_000,
    ...options,
  });
  await sandbox.run(["touch left-over"], new Map(), signal);
  return await sandbox.run(commands, new Map([["src/a.txt", Buffer.from("new ")]]), signal);
}

describe.each(skipsBubblewrap ? (["copy"] as const) : (["copy", "bubblewrap"] as const))(
  "in the sandbox %s, a command",
  (sandbox) => {
    test("has the changes, the dependencies and what it is given, and changes no original", async () => {
      vi.stubEnv("CREW_SECRET", "secret").stubEnv("CREW_GIVEN", "given");
      const results = await run(
        { sandbox, env: ["CREW_GIVEN"], with: ["data.txt"] },
        "cat node_modules/own/a.txt node_modules/dep/index.txt data.txt; echo $CREW_SECRET$CREW_GIVEN",
        "test -e .env -o -e left-over",
        "echo x | tee node_modules/dep/index.txt node_modules/own/a.txt data.txt",
      );
      expect(results).toMatchObject([
        { output: "new dep data given\n" },
        { status: "failed" },
        { status: "passed" },
      ]);
      expect(
        ["node_modules/dep/index.txt", "src/a.txt", "data.txt"].map((path) =>
          readFileSync(join(root, path), "utf8"),
        ),
      ).toEqual(["dep ", "old ", "data "]);
    });

    test("is led into the copy by absolute paths in dependencies and variables", async () => {
      writeFileSync(join(root, "node_modules/dep/own.pth"), `${root}/src\n`);
      vi.stubEnv("CREW_PATH", join(root, "src"));
      expect(
        await run(
          { sandbox, env: ["CREW_PATH"] },
          'cat "$(cat node_modules/dep/own.pth)/a.txt" "$CREW_PATH/a.txt"',
        ),
      ).toMatchObject([{ output: "new new " }]);
    });

    test("is ended if it hangs, and its output is bounded", async () => {
      const [result] = await run({ sandbox, testTimeoutMs: 200 }, "yes");
      expect(result!.status).toBe("timed out");
      expect(result!.output.length).toBeLessThan(10_000);
    });
  },
);

test("changed files are as a checkout of them would be, also where a file and a folder swap", async () => {
  const options = { sandbox: "copy", testTimeoutMs: 30_000 } as const;
  await using sandbox = await Sandbox.open(repository, join(home, "scratch"), options);
  const changes = new Map([
    ["src", Buffer.from("file ")],
    ["src/a.txt", undefined],
    ["empty", Buffer.from("")],
    ["neu ä.bat", Buffer.from("echo\n")],
  ]);
  expect(await sandbox.run(["cat src empty *.bat"], changes, signal)).toMatchObject([
    { output: "file echo\r\n" },
  ]);
});

test("what a command leaves running ends with it", async () => {
  const [result] = await run({ sandbox: "copy" }, "sleep 100 & echo $!");
  expect(result!.output).toMatch(/^\d+\n$/);
  await expect.poll(() => isAlive(Number(result!.output))).toBe(false);
});

test.skipIf(skipsBubblewrap)(
  "bubblewrap shows other files and the network only when told to",
  async () => {
    await using server = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
    await once(server, "listening");
    const file = join(home, "outside.txt");
    writeFileSync(file, "outside");
    const commands = [
      `cat ${file}`,
      `node -e 'net.connect(${(server.address() as AddressInfo).port}, "127.0.0.1")'`,
    ];
    expect(await run({}, ...commands)).toMatchObject([{ status: "failed" }, { status: "failed" }]);
    expect(
      await run({ with: [file], network: true }, ...commands, `echo x > ${file}`),
    ).toMatchObject([{ status: "passed" }, { status: "passed" }, { status: "failed" }]);
  },
);

test("without bubblewrap, a model's code runs only if that was asked for", async () => {
  const tools = mkdtempSync(join(home, "tools-"));
  writeFileSync(join(tools, "bwrap"), "#!/bin/sh\necho no namespaces >&2; exit 1\n", {
    mode: 0o755,
  });
  vi.stubEnv("PATH", `${tools}:${process.env["PATH"]}`);
  onTestFinished(() => void vi.unstubAllEnvs());
  await expect(run({}, "true")).rejects.toThrow(/has none: no namespaces.*--sandbox copy/);
  await expect(run({ scripted: true, sandbox: "bubblewrap" }, "true")).rejects.toThrow("has none");
  for (const options of [{ sandbox: "copy" }, { scripted: true }] as const)
    expect(await run(options, "true")).toMatchObject([{ status: "passed" }]);
});
