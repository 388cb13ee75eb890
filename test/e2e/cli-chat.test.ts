import { spawnSync } from "node:child_process";
import { stripVTControlCharacters } from "node:util";
import { assistant, conversation } from "@plexus/assistant";
import { tool } from "@plexus/llm";
import { expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { nextSteps } from "../../packages/cli/src/dev/next-steps.ts";
import { useAssistants } from "../support/assistants.ts";
import { PLEXUS, neutral, plexus } from "../support/cli.ts";
import { digTeam } from "../support/dig-team.ts";
import { ask, obedient, orders, untilJobs } from "../support/jobs.ts";
import { startProcess } from "../support/processes.ts";
import { pick } from "../support/user-tool-pages.ts";

const rig = useAssistants();
const say = (text: string) => ({ kind: "reply", text }) as const;
const refunding = (order: string) =>
  ({ kind: "reply", toolCalls: [{ name: "refund", input: { order } }] }) as const;
const where = () => ["--server", rig.meshes.broker.url, "--mesh", rig.meshes.name];
const chat = (...args: string[]) => plexus(["chat", ...args, ...where()]);
const hasScript = spawnSync("script", ["--version"]).status === 0 && process.platform === "linux";

async function hostShop() {
  const refunded: string[] = [];
  const refund = tool("refund", {
    description: "Refunds an order",
    input: z.object({ order: z.string() }),
    approve: true,
    run: ({ order }) => `refund ${refunded.push(order)}`,
  });
  return { ...(await rig.host(assistant("shop", { tools: [refund] }))), refunded };
}

/** `plexus chat` with its input left open, in a pipe or on a terminal. */
function start(kind: "pipe" | "terminal", ...args: string[]) {
  const words = [...PLEXUS, "chat", ...args, ...where()];
  const line = `exec ${words.map((word) => `'${word}'`).join(" ")}`;
  const command = kind === "pipe" ? words : ["script", "-qefc", line, "/dev/null"];
  const env = { ...process.env, ...neutral, NO_COLOR: "1", TERM: "xterm" };
  const started = startProcess(command, { env });
  const { output: seen, stdin, result } = started;
  onTestFinished(() => void started.kill());
  return {
    seen,
    stdin,
    code: result.then(({ code }) => code),
    shows: (text: string) =>
      expect.poll(() => seen.stdout + seen.stderr, { timeout: 30_000 }).toContain(text),
  };
}

test("plexus chat answers one message, and its exit code says how the turn has ended", async () => {
  await Promise.all([hostShop(), rig.host(assistant("legal"))]);
  rig.provider.next(
    say("Hello \u001b[2Jthere."),
    refunding("B2"),
    say("I have asked."),
    { kind: "status", status: 401 },
    say("Hi again."),
  );

  const first = await chat("shop", "Hi");
  expect(first).toMatchObject({ code: 0, stdout: "Hello \\x1b[2Jthere.\n" });
  const id = /conversation (\w+)/.exec(first.stderr)![1]!;
  const second = await chat("shop", "Refund B2", "--conversation", id);
  expect(second).toMatchObject({ code: 6, stdout: "I have asked.\n" });
  expect(second.stderr).toMatch(/refund\({"order":"B2"}\) waits for approval[^]*cost \$0\.\d+/);
  expect(rig.provider.calls[1]!.messages[0]!.text).toBe("Hi");
  expect(await chat("legal", "Hi")).toMatchObject({ code: 4, stdout: "" });

  const { stdout } = await chat("shop", "Hi", "--json", "--conversation", id, "--as", "ada");
  const lines = stdout
    .trimEnd()
    .split("\n")
    .map((line) => JSON.parse(line) as object);
  expect(lines[0]).toEqual({ assistant: "shop", conversation: id, user: "ada" });
  expect(lines.at(-1)).toMatchObject({ type: "turn-end", text: "Hi again." });
  expect(rig.provider.calls.at(-1)!.messages).toHaveLength(1);

  const [several, unknown] = [await chat(), await chat("shoop", "Hi")];
  expect([several.code, unknown.code]).toEqual([2, 3]);
  expect(several.stderr).toContain("plexus chat legal\n  plexus chat shop\n");
  expect(unknown.stderr).toContain("Did you mean shop?");
});

test("plexus chat takes lines from a pipe, and shows the outcome of an approval that comes from elsewhere", async () => {
  const { mesh, refunded } = await hostShop();
  const talk = conversation(mesh, "shop", "c");
  rig.provider.next(refunding("A1"), say("Asked."));
  await talk.send("Refund A1").result;
  rig.provider.next(
    say("A1 is refused."),
    { kind: "streamError", afterChunks: 3 },
    say("Sorry about A1."),
    refunding("C3"),
    say("Asked again."),
    say("C3 is paid."),
  );

  const run = start("pipe", "--conversation", "c");
  run.stdin.write("/refuse too late\n\n/regenerate\nRefund C3\n");
  await run.shows("Asked again.");
  const { events } = await talk.history();
  talk.answer(events.findLast((one) => one.type === "question")!.id, true, { by: "grace" });
  await run.shows("C3 is paid.");
  run.stdin.end("/aprove\nNever sent\n");

  expect(await run.code).toBe(2);
  expect(run.seen.stdout).toBe("A1 is refused.\nSorry about A1.\nAsked again.\nC3 is paid.\n");
  expect(run.seen.stderr).toMatch(
    /Refused by .+: too late[^]*Approved by grace[^]*mean \/approve\?/,
  );
  expect(refunded).toEqual(["C3"]);
});

test("it gives a value to a tool that the user answers", async () => {
  await rig.host(assistant("shop", { tools: [pick] }));
  rig.provider.next({ kind: "reply", toolCalls: [{ name: "pick", input: {} }] }, say("Booked."));
  const run = start("pipe");
  run.stdin.end('Book.\n/answer {"seat": "1A"}\n');
  expect([await run.code, run.seen.stdout]).toEqual([0, "Booked.\n"]);
  expect(run.seen.stderr).toMatch(/waits for an answer\. \/answer \w+ <value> takes JSON: .*seat/);
});

test.runIf(hasScript)(
  "on a terminal it streams, and Ctrl-C stops the turn before it leaves",
  async () => {
    const { mesh, refunded } = await hostShop();
    const stall = { kind: "stall", afterChunks: 3 } as const;
    rig.provider.next(refunding("D4"), say("Asked."), say("D4 is paid."), stall, stall);

    const run = start("terminal", "--conversation", "c");
    await run.shows("> ");
    run.stdin.write("Refund D4\r");
    await run.shows("Asked.");
    run.stdin.write("/approve\r");
    await run.shows("D4 is paid.");
    const stopped = () => run.seen.stdout.split("stopped: ").length - 1;
    for (const [before, keys] of ["/stop\r", "\u0003"].entries()) {
      run.stdin.write("Go on\r");
      const begun = () => run.seen.stdout.split("[stub").length - 1;
      await expect.poll(begun, { timeout: 30_000 }).toBe(before + 1);
      run.stdin.write(keys);
      await expect.poll(stopped, { timeout: 30_000 }).toBe(before + 1);
    }
    run.stdin.write("\u0003");

    expect(await run.code).toBe(130);
    expect(refunded).toEqual(["D4"]);
    const { events } = await conversation(mesh, "shop", "c").history();
    const ends = events.flatMap((one) => (one.type === "turn-end" ? [one.status] : []));
    expect(ends).toEqual(["completed", "completed", "stopped", "stopped"]);
  },
);

test("plexus dev lists an assistant by its name, and suggests a chat with it", async () => {
  const { mesh } = await hostShop();
  await mesh.agents.waitFor("assistant-shop");

  const list = stripVTControlCharacters((await nextSteps(mesh, mesh.agents(), [])).join("\n"));

  expect(list).toMatch(/^shop +assistant +1 +chat$/m);
  expect(list).toContain("npx plexus chat shop Hello");
});

async function hostTeam() {
  const team = digTeam();
  rig.provider.always(obedient);
  await rig.host(team.mid, { drainTimeout: "100ms" });
  const { mesh } = await rig.host(team.lead, { drainTimeout: "100ms" });
  return { ...team, talk: conversation(mesh, "lead", "c") };
}

const digs = (hole: string) => ["dig", { hole }] as const;

test("with a message, plexus chat waits for that message's jobs, but not for earlier ones, reminders or approvals", async () => {
  const { talk, finish } = await hostTeam();
  await talk.send(orders([digs("old")])).result;
  const remind = ["set_reminder", { note: "tea", delay: "1h" }] as const;
  const run = start("pipe", "lead", orders([digs("a")], [remind]), "--conversation", "c");
  await run.shows("Waiting for the jobs.");
  finish("a");
  expect(await run.code).toBe(0);
  expect(run.seen.stdout).toContain("gold in a");
  expect(run.seen.stderr).toContain(
    'job-2 dig({"hole":"a"}) completed\nThe assistant is woken by job-2.',
  );

  const blasting = orders([ask("mid", [["blast", { hole: "b" }]])]);
  expect(await chat("lead", blasting, "--conversation", "c")).toMatchObject({ code: 6 });
  const piped = start("pipe", "lead", "--conversation", "c", "--json");
  piped.stdin.end("/jobs\n/cancel job-3\n/approve\n");
  expect(await piped.code).toBe(0);
  const lines = piped.seen.stdout.trimEnd().split("\n");
  const statuses = ["running", "completed", "scheduled", "waiting"].map((status) => ({ status }));
  expect(JSON.parse(lines[1]!)).toMatchObject({ jobs: statuses });
  expect(lines.findLast((line) => line.includes('"turn-end"'))).toContain("boom");
  await untilJobs(talk, "running", "completed", "canceled", "completed");
}, 90_000);

test.skipIf(!hasScript)(
  "on a terminal it shows the jobs above the prompt and the turns that they start, and Ctrl-C spares them",
  async () => {
    const { talk, finish } = await hostTeam();
    const run = start("terminal", "lead", "--conversation", "c");
    await run.shows("> ");
    run.stdin.write(`${orders([digs("a")], [ask("mid", [digs("\u001b[2Jb")])])}\r`);
    await untilJobs(talk, "running", "running", "running");
    await run.shows("Jobs: 3 running · cost $0.");
    await expect.poll(async () => (await talk.jobs())[2]!.progress).toBeDefined();
    run.stdin.write("/jobs\r");
    await run.shows(String.raw`  job-2.1 dig({"hole":"\u001b[2Jb"}) running · deep in \x1b[2Jb`);
    const calls = rig.provider.calls.length;
    run.stdin.write("hang\r");
    await expect.poll(() => rig.provider.calls.length).toBeGreaterThan(calls);
    run.stdin.write("\u0003");
    await run.shows("stopped: ");
    finish("a");
    await run.shows("gold in a");
    run.stdin.write("/cancel job-2\r");
    await untilJobs(talk, "completed", "canceled", "canceled");
    run.stdin.write("/exit\r");
    expect(await run.code).toBe(0);
    expect(run.seen.stdout).not.toContain("\u001b[2J");
  },
  90_000,
);
