import { conversation } from "@plexus/assistant";
import { beforeEach, expect, it } from "vitest";
import { useAssistants } from "../support/assistants.ts";
import { ask, lastText, obedient, orders, untilJobs, wakings } from "../support/jobs.ts";
import { startHost } from "./support/processes.ts";

const rig = useAssistants();
beforeEach(() => rig.provider.always(obedient));

const host = (program: string, ...args: string[]) =>
  startHost(rig.meshes, program, rig.provider.url, ...args);

it("a tree of jobs ends once after its only host is killed", async () => {
  await using first = await host("jobs-host", "hang");
  const chat = conversation(await rig.meshes.join(), "support", "c");
  await chat.send(orders([ask("miner", [["dig"]])])).result;
  await first.waitForLine("digging", 30_000);
  await first.kill("SIGKILL");
  await using _ = await host("jobs-host", "finish");
  await untilJobs(chat, "completed", "completed");
  expect([await lastText(chat), await wakings(chat)]).toEqual([
    expect.stringContaining("gold"),
    [["job-1"]],
  ]);
}, 90_000);
