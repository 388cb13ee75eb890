import { conversation } from "@plexus/assistant";
import { beforeEach, expect, it } from "vitest";
import { useAssistants } from "../support/assistants.ts";
import { ask, lastText, obedient, orders, untilJobs, wakings } from "../support/jobs.ts";
import { start, type Build } from "./processes.ts";

const rig = useAssistants();
beforeEach(() => rig.provider.always(obedient));

async function host(build: Build, program: string, ...args: string[]) {
  const process = start(rig.meshes, build, program, rig.provider.url, ...args);
  await process.waitForLine("ready", 60_000);
  return process;
}

it("a tree of jobs ends once after its only host is killed", async () => {
  await using first = await host("current", "jobs-host", "hang");
  const chat = conversation(await rig.meshes.join(), "support", "c");
  await chat.send(orders([ask("miner", [["dig"]])])).result;
  await first.waitForLine("digging", 30_000);
  await first.kill("SIGKILL");
  await using _ = await host("current", "jobs-host", "finish");
  await untilJobs(chat, "completed", "completed");
  expect([await lastText(chat), await wakings(chat)]).toEqual([
    expect.stringContaining("gold"),
    [["job-1"]],
  ]);
}, 90_000);
