import { conversation } from "@plexus/assistant";
import { expect, it } from "vitest";
import { useAssistants } from "../support/assistants.ts";
import { startHost } from "./support/processes.ts";

const rig = useAssistants();
const titlings = () => rig.provider.calls.filter(({ model }) => model === "cheap").length;

const host = (program: string, ...args: string[]) =>
  startHost(rig.meshes, program, rig.provider.url, ...args);

it("metadata and feedback outlast a killed host, and its title is not asked for again", async () => {
  await using first = await host("titles-host");
  rig.provider.always(({ model }) => (model === "cheap" ? { kind: "stall" } : undefined));
  const chat = conversation(await rig.meshes.join(), "support", "c");
  const { turn } = await chat.send("Hi").result;
  await chat.setMetadata({ order: 7 });
  await chat.feedback({ turn, rating: "up" });
  await expect.poll(titlings).toBe(1);
  await first.kill("SIGKILL");
  await using second = await host("titles-host");
  await chat.send("More").result;
  await chat.rename("Mine");
  await second.kill("SIGTERM");
  await second.exited;
  expect(titlings()).toBe(1);
  expect(await chat.details()).toEqual({
    title: "Mine",
    metadata: { order: 7 },
    feedback: [{ turn, rating: "up" }],
  });
}, 90_000);
