import { agent, declaredTools, role } from "@plexus/core";
import { agentTool, tool } from "@plexus/llm";
import { expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { silent } from "../support/mesh.ts";
import { startSecured } from "../support/secured.ts";
import { warnOfToolRights } from "../../packages/mesh/src/trust/roles/tool-rights.ts";

const capabilities = { run: { input: z.object({}), output: z.void() } };
const [Clerk, Bank] = [agent("clerk", { capabilities }), agent("bank", { capabilities })];

test("a host warns at its start of the rights that its tools will lack", async () => {
  const roles = [
    role("narrow", { hosts: [Clerk] }),
    role("wide", { hosts: [Clerk], calls: [Bank], operates: ["questions"] }),
  ];
  await using secured = await startSecured(roles, { log: silent });
  declaredTools.approvals.clear(); // other test files share this module
  onTestFinished(() => declaredTools.approvals.clear());
  tool("wire", { description: "Pays", input: z.object({}), approve: true, run() {} });
  const warnings: string[] = [];
  const warn = (_: unknown, text = "") => void warnings.push(text);
  const log = { ...silent, warn, child: () => log };
  const join = async (name: string) => {
    const mesh = await secured.join(name, name, { log });
    agentTool(mesh, Bank, "run");
    return mesh;
  };
  await warnOfToolRights(await join("wide"));
  await (await join("narrow")).host(Clerk, { run() {} });
  await expect
    .poll(() => warnings)
    .toEqual([
      "Role narrow may not call bank.run, which a tool does. Add to the role: calls: [bank]",
      'Role narrow may not ask in the inbox for the approval of wire. Add to the role: operates: ["questions"]',
    ]);
});
