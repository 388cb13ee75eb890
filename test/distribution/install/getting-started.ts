import { readFileSync } from "node:fs";
import { join } from "node:path";
import { spawnNode } from "@plexus/testing";
import { expect } from "vitest";
import { root, type Project } from "./project.ts";
import { applyDiff } from "./tutorial.ts";

const SLOW = 120_000;
/** Fewer than the page publishes, since a test types faster than a reader. One for each customer of publish.ts. */
const TICKETS = 100;

const page = readFileSync(join(root, "docs", "getting-started.md"), "utf8");
const steps = page.slice(0, page.indexOf("## Next steps"));
const blocks = (language: string): string[] =>
  [...steps.matchAll(new RegExp(`^\`\`\`${language}\n(.*?)^\`\`\``, "gms"))].map(
    ([, text]) => text!,
  );
const unindented = (text: string): string => text.replaceAll(/^ +/gm, "");

/**
 * Runs the commands of "Getting started", on free ports.
 * @returns the tickets that got no reply, and the number of replies too many
 */
export async function followGettingStarted(
  create: (template: string) => Promise<Project>,
  bin: string,
) {
  const commands = blocks("sh").join("").trim().split("\n");
  const [init, start, publish, load, lag, list, kill, monitor, curl, ...unknown] = commands;
  expect([start, monitor, ...unknown]).toEqual(["npm run dev", "npx plexus monitor"]);
  const project = await create(/plexus init --template (\w+)$/.exec(init!)![1]!);
  // npx would fetch a Node.js that the project lacks.
  const type = (command: string) => project.run("sh", "-c", command.replace(/^npx/, "npx --no --"));
  const serve = (command: string) =>
    spawnNode(bin, {
      cwd: project.folder,
      args: [command, "--port", "0"],
      env: { PLEXUS_LLM_MODEL: undefined },
    });
  const sources = ["contracts.ts", "agents/triage.ts"].map((name) =>
    readFileSync(project.path(name), "utf8"),
  );
  for (const excerpt of blocks("ts"))
    expect(unindented(sources.join(""))).toContain(unindented(excerpt));

  await using dev = serve("dev");
  await dev.waitForLine(/triage-\d.*ready as/, SLOW);
  await type(publish!);
  await dev.waitForLine(blocks("text")[0]!.trim(), SLOW);

  const addLoad = () => type(load!.replace(/\d+$/, String(TICKETS)));
  await addLoad();
  expect(await type(lag!)).toContain("triage.sort");
  applyDiff(project, blocks("diff")[0]!);
  await dev.waitForLine(/triage-6.*ready as/, SLOW);

  const [, pid] = /^triage +\S+ +\S+ +\S+ +(\d+)/m.exec(await type(list!))!;
  await addLoad(); // so that the kill meets work, however long scaling has taken
  await dev.waitForLine(/to c\d+, #2:/, SLOW);
  await type(kill!.replace("<pid>", pid!));

  await using monitoring = serve("monitor");
  const url = new URL(curl!.replace("curl ", ""));
  expect(await project.run("node", bin, "monitor", "--help")).toContain(url.port);
  url.port = /:(\d+)\//.exec(await monitoring.waitForLine("/metrics", SLOW))![1]!;
  const metrics = async () => (await fetch(url)).text();
  const patiently = { timeout: SLOW, interval: 500 };
  await expect.poll(metrics, patiently).toMatch(/^plexus_agent_hosts\{.*"triage".*\} 6$/m);
  await expect.poll(metrics, patiently).toMatch(/^plexus_subscription_lag\{.*\} 0$/m);

  const wanted = [1, 2].flatMap((round) =>
    Array.from({ length: TICKETS }, (_, n) => `to c${n}, #${round}:`),
  );
  await Promise.allSettled(wanted.map((reply) => dev.waitForLine(reply, 60_000)));
  await dev.kill("SIGINT");
  const lines = await Array.fromAsync(dev.lines());
  const replies = lines.flatMap((line) => /to c\d+, #\d+:/.exec(line)?.[0] ?? []);
  return {
    missing: wanted.filter((one) => !replies.includes(one)),
    extra: replies.length - wanted.length,
  };
}
