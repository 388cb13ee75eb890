// Text that a check or `toModelOutput` has kept from the model, in each copy of a conversation.
import { assistant, conversation } from "@plexus/assistant";
import { tool } from "ai";
import { expect, it, vi } from "vitest";
import { z } from "zod";
import { useAssistants } from "../../support/assistants.ts";
import { PATIENT, ask, obedient, orders } from "../../support/jobs.ts";

const rig = useAssistants();
const output = { owner: "Ida", pin: "PIN-77" };
const tools = {
  account: tool({
    inputSchema: z.object({}),
    execute: () => output,
    toModelOutput: (given) => ({ type: "text", value: given.output.owner.toUpperCase() }),
  }),
};
const prompts = () => rig.provider.calls.map(({ messages }) => JSON.stringify(messages));
const fromPage = (result: object) => [
  { id: "u", role: "user", parts: [{ type: "text", text: "Whose?" }] },
  {
    id: "a",
    role: "assistant",
    parts: [
      {
        type: "tool-account",
        toolCallId: "c1",
        state: "output-available",
        input: {},
        output: result,
      },
    ],
  },
];

it("no model reads it in a fork, an import, a title, a summary, a colleague or a hand-off", async () => {
  rig.provider.always(obedient);
  await rig.host(assistant("aide", {}));
  const { mesh } = await rig.host(
    assistant("bank", {
      tools: [tools, { assistant: "aide" }],
      handoffs: [{ assistant: "aide" }],
      title: true,
      checks: {
        before: ({ text }) =>
          text.startsWith("Block")
            ? { block: `Not this: ${text}` }
            : { rewrite: text.replace(/PIN-\d+/, "[pin]") },
      },
    }),
  );
  await rig.host(assistant("brief", { summary: { maxTokens: 100 } }));
  const chat = conversation(mesh, "bank", "c");
  for (const text of ["Block PIN-1", "Mine is PIN-2", orders([["account"], ask("aide")])])
    await chat.send(text).result;
  await expect.poll(() => prompts().join(), PATIENT).toContain("Write a title");
  expect(JSON.stringify(await chat.export())).toMatch(/PIN-1.*PIN-2.*PIN-77/);

  let copy = await chat.fork();
  for (const [at, format] of (["ui", "openai", "ui"] as const).entries()) {
    await copy.send("And?").result;
    expect(prompts().findLast((one) => !one.includes("Write a title"))).toMatch(/\[pin\].*IDA/);
    const messages = await copy.export({ format });
    await (copy = conversation(mesh, "bank", `copy-${at}`)).import(messages);
  }
  const brief = conversation(mesh, "brief", "c");
  await brief.import(await chat.export());
  await brief.send("So? ".repeat(400)).result;
  await brief.send("Well?").result;
  expect(prompts().join()).toMatch(/summar/i);
  await chat.send(orders([["transfer_to_aide"]])).result;
  expect(prompts().join()).not.toContain("PIN-");
}, 90_000);

it("an import applies toModelOutput, and is refused if that fails", async () => {
  rig.provider.always(obedient);
  const { mesh } = await rig.host(
    assistant("bank", { context: z.object({ branch: z.string() }), tools: () => tools }),
  );
  const [chat, options] = [conversation(mesh, "bank", "c"), { context: { branch: "Ulm" } }];
  await expect(chat.import(fromPage({}), options)).rejects.toThrow(
    /"c1": toModelOutput of account/,
  );
  await chat.import(fromPage(output), options);
  expect(await chat.export()).toEqual(fromPage(output));
  await chat.send("And?", options).result;
  expect(
    prompts()
      .join()
      .match(/IDA|PIN-/g),
  ).toEqual(["IDA"]);

  const withoutContext = conversation(mesh, "bank", "d");
  await withoutContext.import(fromPage(output));
  await withoutContext.send("And?", options).result;
  expect(prompts().at(-1)).toContain("Its result is withheld");
  expect(prompts().join()).not.toContain("PIN-");
  expect((await withoutContext.export()).slice(0, 2)).toEqual(fromPage(output));
});

it("an import asks the hosts of hand-offs that it knows by name, and withholds results while one has none", async () => {
  rig.provider.always(obedient);
  await rig.host(
    assistant("floor", {
      tools: [{ agent: "wiki" }],
      handoffs: [{ assistant: "desk" }, { assistant: "vault" }],
    }),
  );
  const { mesh } = await rig.host(assistant("desk", { handoffs: [{ assistant: "floor" }] }));
  const readAfter = async (id: string, messages: unknown[]) => {
    const chat = conversation(mesh, "desk", id);
    await chat.import(messages);
    expect(await chat.export()).toEqual(messages);
    await chat.send("And?").result;
    return prompts()
      .at(-1)!
      .match(/IDA|PIN-|withheld/g);
  };
  const caller = await rig.meshes.join();
  const warn = vi.spyOn(caller.log, "warn");
  await conversation(caller, "desk", "early").import(fromPage(output));
  expect(JSON.stringify(warn.mock.calls)).toMatch(/account are withheld.*Repeating the import/);
  expect(await readAfter("early", fromPage(output))).toEqual(["withheld"]);
  const ofTool = (name: string) =>
    JSON.parse(JSON.stringify(fromPage(output)).replace("account", name)) as unknown[];
  for (const plain of ["find_tools", "wiki_read"])
    expect(await readAfter(plain, ofTool(plain))).toEqual(["PIN-"]);
  const call = fromPage(output)[1]!.parts[0]!;
  const parts = ["vault", "floor"].flatMap((name) => [
    { ...call, type: `tool-transfer_to_${name}`, toolCallId: `to-${name}`, output: "Done." },
    { ...call, type: "tool-wiki_read", toolCallId: name },
  ]);
  const handedOn = [fromPage(output)[0], { id: "a", role: "assistant", parts }];
  expect(await readAfter("namesake", handedOn)).toEqual(["withheld", "PIN-"]);
  await rig.host(assistant("vault", { tools }));
  await mesh.agents.waitFor("assistant-vault");
  const early = await conversation(mesh, "desk", "early").export();
  expect(await readAfter("late", early)).toEqual(["IDA"]);
  await expect(readAfter("bad", fromPage({}))).rejects.toThrow(/"c1": toModelOutput of account/);
  expect(await readAfter("retired", ofTool("retired"))).toEqual(["PIN-"]);

  const account = tool({ inputSchema: z.object({}), execute: () => ({ iban: "DE02" }) });
  await rig.host(assistant("teller", { tools: { account }, handoffs: [{ assistant: "vault" }] }));
  const teller = conversation(mesh, "teller", "c");
  await teller.import(fromPage({ iban: "DE02" }));
  await teller.send("And?").result;
  expect(prompts().at(-1)).toContain("DE02");
}, 90_000);
