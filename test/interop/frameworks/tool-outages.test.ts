import { agent, topic } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../support/mesh.ts";
import { useModels } from "../../support/models.ts";
import { refusal } from "../../support/service-tool.ts";
import { KINDS } from "./kinds.ts";

const meshes = useMeshes();
const models = useModels();
const Orders = topic("orders", { schema: z.string(), durable: true });
const Desk = agent("desk", { capabilities: { handle: { on: Orders } } });

// OpenAI's SDK turns a tool's error into a result before Plexus sees it.
test.each(KINDS.filter(({ name }) => !name.includes("OpenAI")))(
  "a tool of $name waits out an outage for a listener, but not for a caller",
  async ({ host }) => {
    const [mesh, server] = [await meshes.join(), await models.server()];
    const toolCalls = ["look", "ship"].map((name) => ({ name, input: { order: "a1" } }));
    server.always(({ messages }) => {
      const results = messages.filter(({ role }) => role === "tool").map(({ text }) => text);
      return { kind: "reply", ...(results.length > 0 ? { text: results.join() } : { toolCalls }) };
    });
    let [looks, refusals] = [0, 4];
    const ship = () => {
      if (refusals-- > 0) throw refusal(503);
      return "shipped";
    };
    const tools = { look: { run: () => ++looks }, ship: { run: ship } };
    await using clerk = await host(mesh, { url: server.url, tools });
    const answers: string[] = [];
    await mesh.host(Desk, {
      handle: async (order) => void answers.push(await clerk.run(order, { key: order })),
    });
    await mesh.publish(Orders, "a1");
    await expect
      .poll(() => answers, { timeout: 15_000 })
      .toEqual([expect.stringContaining("shipped")]);
    expect([looks, server.count]).toEqual([1, 2]);
    refusals = 1;
    expect(await clerk.run("a2")).toContain("503");
  },
  30_000,
);
