import { agent } from "@plexus/core";
import { tool } from "@plexus/llm";
import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../support/mesh.ts";
import { deployment, useModels } from "../../support/models.ts";
import { nextQuestion } from "./support.ts";

const meshes = useMeshes();
const models = useModels();
const Clerk = agent("clerk", {
  capabilities: { write: { input: z.null(), output: z.void(), durable: true } },
});

test("a model is told that its call is too long to approve, and a person sees all of the next", async () => {
  const [mesh, server] = [await meshes.join(), await models.server()];
  const llm = await models.open({ groups: { default: { deployments: [deployment(server)] } } });
  const mailed: string[] = [];
  const mail = tool("mail", {
    description: "Mails a letter",
    input: z.object({ letter: z.string() }),
    approve: true,
    run: ({ letter }) => mailed.push(letter),
  });
  const [long, short] = ["ä".repeat(17_000), "ä".repeat(16_000)];
  for (const letter of [long, short])
    server.next({ kind: "reply", toolCalls: [{ name: "mail", input: { letter } }] });
  let prompt = "";
  server.next((request) => void (prompt = JSON.stringify(request)));
  await mesh.host(Clerk, {
    async write(_, effects) {
      const options = { effects, onApproval: mesh.questions.approver() };
      await llm.run("default", { prompt: "Write.", tools: [mail] }, options);
    },
  });
  const task = await mesh.submit(Clerk, "write", null);

  const { id, value } = await nextQuestion(mesh);
  expect(value).toMatchObject({ input: { letter: short } });
  await mesh.questions.answer(id, true);
  await task.result();
  expect(mailed).toEqual([short]);
  expect(prompt).toMatch(/This call has not run: .* 32768 bytes/);
});
