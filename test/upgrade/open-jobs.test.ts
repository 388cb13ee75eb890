import { conversation } from "@plexus/assistant";
import { expect, it } from "vitest";
import { useAssistants } from "../support/assistants.ts";
import {
  PATIENT,
  ask,
  atRest,
  lastText,
  obedient,
  orders,
  untilJobs,
  wakings,
} from "../support/jobs.ts";
import { start, type Build } from "./processes.ts";
import { FOURTH_RELEASE, FIFTH_RELEASE, NINTH_RELEASE, hasRelease } from "./released-build.ts";

const rig = useAssistants();

async function host(build: Build, mode: "hang" | "finish") {
  const process = start(rig.meshes, build, "jobs-host", rig.provider.url, mode);
  await process.waitForLine("ready", 60_000);
  return process;
}

/** The call of each conversation, the states in which the first host leaves its jobs, and the result. */
const OPEN = [
  { call: ["dig"], left: ["running"], result: "gold" },
  { call: ["blast"], left: [], result: "rubble" },
  { call: ask("miner", [["dig"]]), left: ["running", "running"], result: "gold" },
  { call: ask("miner", [["blast"]]), left: ["waiting"], result: "rubble" },
] as const;

it.runIf(hasRelease).each<[string, Build, Build[]]>([
  ["0.4.0 continue on today's host", FOURTH_RELEASE, ["current"]],
  ["0.5.0 continue on today's host", FIFTH_RELEASE, ["current"]],
  ["0.9.0 continue on today's host", NINTH_RELEASE, ["current"]],
])(
  "the open jobs and reminders of %s",
  async (_, earlier, later) => {
    rig.provider.always(obedient);
    const mesh = await rig.meshes.join();
    await using hosts = new AsyncDisposableStack();
    const first = hosts.use(await host(earlier, "hang"));
    const open = await Promise.all(
      OPEN.map(async ({ call, left, result }, at) => {
        const chat = conversation(mesh, "support", `c${at}`);
        await chat.send(orders([call])).result;
        await untilJobs(chat, ...left);
        await chat.send("Any nwes?", { id: "typo" }).result;
        return { chat, result };
      }),
    );
    const reminded = conversation(mesh, "support", "reminded");
    await reminded.send(orders([["set_reminder", { note: "Rest", delay: "3s" }]])).result;
    await first.kill("SIGKILL");
    await Promise.all(later.map(async (build) => hosts.use(await host(build, "finish"))));

    await Promise.all(
      [...open, { chat: reminded, result: "Rest" }].map(async ({ chat, result }) => {
        const question = (await atRest(chat)).find((one) => one.type === "question");
        if (question) await chat.answer(question.id, true).accepted;
        await expect.poll(async () => (await chat.jobs())[0]?.status, PATIENT).toBe("completed");
        expect(await lastText(chat)).toContain(result);
        expect(await wakings(chat)).toEqual([["job-1"]]);
      }),
    );
    const dug = open[0]!.chat;
    await dug.send("Any newz?", { replaces: "typo", id: "typo" }).result;
    expect(JSON.stringify(await dug.export())).toContain('"result":"gold"');
    for (const { chat, result } of open) {
      await chat.send("Any news?", { replaces: "typo" }).result;
      expect(JSON.stringify(rig.provider.calls.at(-1)!.messages)).toContain(result);
      expect(JSON.stringify(await (await chat.fork()).export())).toContain(result);
    }
  },
  300_000,
);
