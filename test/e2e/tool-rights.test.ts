import { agent, only, role } from "@plexus/core";
import { agentTool, tool } from "@plexus/llm";
import { expect, test } from "vitest";
import { z } from "zod";
import { silent } from "../support/mesh.ts";
import { startSecured } from "../support/secured.ts";

const run = { input: z.object({}), output: z.void() };
const Bank = agent("bank", { capabilities: { pay: run, balance: run } });
const Vault = agent("vault", { capabilities: { open: run } });

test("a process is warned once of each right that its tools and its approver lack", async () => {
  const roles = [
    role("narrow", { calls: [only(Bank, "balance")] }),
    role("wide", { calls: [Bank], operates: ["questions"] }),
  ];
  await using secured = await startSecured(roles, { log: silent });
  const warningsOf = async (name: string) => {
    const warnings: string[] = [];
    const warn = (_: unknown, text = "") => void warnings.push(text);
    const log = { ...silent, warn, child: () => log };
    const mesh = await secured.join(name, name, { log });
    // A tool with `approve` needs no right by itself: a graph or an own `onApproval` may ask.
    tool("wire", { description: "Pays", input: z.object({}), approve: true, run() {} });
    for (let time = 0; time < 2; time++) {
      agentTool(mesh, Bank, "balance");
      agentTool(mesh, Bank, "pay");
      mesh.questions.approver();
    }
    // The broker answers in order, so this warning comes last.
    agentTool(mesh, Vault, "open");
    await expect.poll(() => warnings.at(-1)).toContain("vault.open");
    return warnings.slice(0, -1);
  };
  expect(await warningsOf("wide")).toEqual([]);
  expect(await warningsOf("narrow")).toEqual([
    "Role narrow may not call bank.pay, which a tool does. Add to the role: calls: [bank]",
    'Role narrow may not ask for approvals in the inbox. Add to the role: operates: ["questions"]',
  ]);
});
