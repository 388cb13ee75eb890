// Without PLEXUS_TEST_DATA, the same tests run on a few made-up conversations.
import { assistant, conversation } from "@plexus/assistant";
import { expect, test } from "vitest";
import { useAssistants } from "../../support/assistants.ts";
import {
  ReplayProject,
  altered,
  alteredIn,
  chance,
  shopConversations,
  stepAsked,
  stepsOf,
} from "../../support/replays.ts";
import { sized } from "../../support/size.ts";
import { DATA_FOLDER, recordedConversations } from "./data.ts";

const rig = useAssistants();
const ALTERED = DATA_FOLDER ? 50 : 10;

test("a replay of imported conversations finds exactly the altered steps, and tells them from noise", async () => {
  const recorded = DATA_FOLDER && recordedConversations().slice(0, sized(10, Infinity));
  const chats = recorded
    ? new Map(recorded.map((one, at) => [`c${at}`, one]))
    : shopConversations(12);
  const steps = stepsOf(chats);
  const { mesh, drain } = await rig.host(assistant("support"));
  for (const [id, messages] of chats) await conversation(mesh, "support", id).import(messages);
  await drain();
  const tools = [...steps.values()].flatMap(({ toolCalls = [] }) =>
    toolCalls.map(({ name }) => name),
  );
  using project = new ReplayProject(rig.provider, [...new Set([...tools, "refund"])]);
  const { broker, name } = rig.meshes;
  const replay = (alters: (step: string) => boolean, ...args: string[]) => {
    rig.provider.always((request) => {
      const [step, reply] = [stepAsked(request), steps.get(stepAsked(request))!];
      return { kind: "reply", ...(alters(step) ? altered(step, reply) : reply) };
    });
    const where = ["--server", broker.url, "--mesh", name];
    return project.json(...where, "--usd", "100", "--concurrency", "16", ...args);
  };
  const { position } = await conversation(mesh, "support", "c0").history();

  expect(await replay(() => false)).toMatchObject({
    code: 0,
    verdict: "unchanged",
    conversations: chats.size,
    counts: { replayed: steps.size, same: steps.size },
    steps: [],
  });

  const seeded = new Set(
    [...steps.keys()].toSorted((a, b) => chance(a) - chance(b)).slice(0, ALTERED),
  );
  const changed = await replay((step) => seeded.has(step), "--noise");
  expect(changed).toMatchObject({ code: 1, verdict: "changed", noise: { exceeded: true } });
  expect(changed.counts.changed).toBe(ALTERED);
  expect(new Set(alteredIn(changed))).toEqual(seeded);

  const asked = new Map<string, number>();
  const varies = (step: string) => {
    asked.set(step, (asked.get(step) ?? 0) + 1);
    return chance(step, asked.get(step)) < 0.25;
  };
  const noisy = await replay(varies, "--noise");
  expect(noisy).toMatchObject({ code: 0, verdict: "noise", noise: { exceeded: false } });

  expect(project.hasRunTool).toBe(false);
  expect((await conversation(mesh, "support", "c0").history()).position).toBe(position);
}, 1_200_000);
