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
import { openStore } from "./support/fixtures.ts";
import { startHost } from "./support/processes.ts";

const rig = useAssistants();

/** The call of each conversation, the states in which the first host leaves its jobs, and the result. */
const OPEN = [
  { call: ["dig"], left: ["running"], result: "gold" },
  { call: ["blast"], left: [], result: "rubble" },
  { call: ask("miner", [["dig"]]), left: ["running", "running"], result: "gold" },
  { call: ask("miner", [["blast"]]), left: ["waiting"], result: "rubble" },
] as const;

it.each(["0.4.0", "0.5.0", "0.9.0", "0.10.0"] as const)(
  "the open jobs and reminders of %s continue",
  async (release) => {
    rig.provider.always(obedient);
    const killedAt = await openStore(rig.meshes, release, "jobs", async (old) => {
      await old.host("jobs-host", rig.provider.url, "hang");
      const mesh = await old.join();
      const chatOf = (id: string) => old.assistant.conversation(mesh, "support", id);
      await Promise.all(
        OPEN.map(async ({ call, left }, at) => {
          const chat = chatOf(`c${at}`);
          await chat.send(orders([call])).result;
          await untilJobs(chat, ...left);
          await chat.send("Any nwes?", { id: "typo" }).result;
        }),
      );
      await chatOf("reminded").send(orders([["set_reminder", { note: "Rest", delay: "3s" }]]))
        .result;
      return Date.now();
    });
    const mesh = await rig.meshes.join();
    const open = OPEN.map(({ result }, at) => ({
      chat: conversation(mesh, "support", `c${at}`),
      result,
    }));
    const reminded = conversation(mesh, "support", "reminded");
    // A job's deadline is 24 days at most, so the host's clock goes on from the time of the fixture.
    await startHost(rig.meshes, "jobs-host", rig.provider.url, "finish", String(killedAt));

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
