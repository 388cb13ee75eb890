import { expect, test } from "vitest";
import { isAlive } from "./cli.ts";
import { NODE_ON_SOURCES, startProcess } from "./processes.ts";

const node = (source: string) => [...NODE_ON_SOURCES, "--input-type=module", "--eval", source];

test("a program gets its input, and its result has all output, also what comes after the exit", async () => {
  await using shell = startProcess(["sh", "-c", "cat; (sleep 0.1; printf late >&2) & exit 3"]);
  shell.stdin.write("one\ntwo");
  await shell.waitForLine("one");
  await expect.poll(() => shell.output.stdout).toBe("one\ntwo");
  shell.stdin.end();
  expect(await shell.result).toEqual({ code: 3, stdout: "one\ntwo", stderr: "late" });
});

test("a child answers messages, and a question fails when the child exits", async () => {
  const source = `process.on("message", ({ n }) => (n ? process.send(n + 1) : process.exit(7)));`;
  await using child = startProcess(node(source), { ipc: true });
  expect(await child.ask({ n: 1 }, 60_000)).toBe(2);
  await expect(child.ask({}, 60_000)).rejects.toThrow("ended early (exit code 7)");
  await expect(child.ask({ n: 1 }, 60_000)).rejects.toThrow("ended early (exit code 7)");
});

test("a child dies with a parent that gets SIGKILL", async () => {
  const source = `import { startProcess } from "${new URL("processes.ts", import.meta.url).href}";
    console.log(startProcess(["sleep", "600"], { ipc: true }).pid + "");`;
  await using parent = startProcess(node(source));
  const pid = Number(await parent.waitForLine(/^\d+$/));
  expect(isAlive(pid)).toBe(true);
  await parent.kill();
  await expect.poll(() => isAlive(pid)).toBe(false);
});
