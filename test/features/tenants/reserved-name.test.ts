import { assistant, chatHandler, conversation, serve } from "@plexus/assistant";
import { topic } from "@plexus/core";
import type { GatewayOptions } from "@plexus/gateway";
import { scriptedModel } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { testKey, useGateways } from "../../support/gateway.ts";

const meshes = useGateways();
const Orders = topic("orders", { schema: z.unknown(), durable: true });
const signed = { signature: "github", secret: "synthetic", events: { "*": Orders } } as const;

const ENTRIES: Record<string, (tenant: string) => GatewayOptions> = {
  "a key": (tenant) => ({ callers: { keys: [testKey("shop", { tenant }).entry] } }),
  "session tokens": (tenant) => ({ callers: { tokens: { agents: [], tenant } } }),
  "a certificate": (tenant) => ({
    callers: { certificates: [{ name: "shop", agents: [], tenant }] },
  }),
  "an issuer": (tenant) => ({
    callers: { issuers: [{ issuer: "https://id.example.com", agents: [], tenant }] },
  }),
  "a DID": (tenant) => ({ anp: { callers: [{ did: "did:wba:example.com", agents: [], tenant }] } }),
  "a sender": (tenant) => ({ senders: { shop: { ...signed, tenant, allTenants: ["*"] } } }),
};

test.each(Object.keys(ENTRIES))("%s cannot have a tenant that would mean none", async (name) => {
  await expect(meshes.gateway(ENTRIES[name]!("default"))).rejects.toThrow('"default" is reserved');
  await expect(meshes.gateway(ENTRIES[name]!(""))).rejects.toThrow("tenant");
});

test("no session token is issued for such a tenant", async () => {
  const { tokens } = await meshes.join();
  const issue = (tenant: string) => tokens.issue({ subject: "ada", scopes: ["*"], tenant });
  await expect(issue("default")).rejects.toThrow('"default" is reserved');
  await expect(issue("")).rejects.toMatchObject({ code: "INVALID_INPUT" });
  expect(await issue("Default")).toMatchObject({ tenant: "Default" });
});

test("no turn runs for such a tenant, whose stored conversations still open", async () => {
  const mesh = await meshes.join();
  const model = scriptedModel(["Hello"]);
  const desk = assistant("desk", { model });
  await serve(mesh, desk);
  const status = async (tenant: string) => {
    const handler = chatHandler(mesh, desk, { owner: () => ({ user: "ada", tenant }) });
    return (await handler(new Request("http://localhost/chat/c/messages"))).status;
  };
  expect([await status("default"), await status(""), await status("acme")]).toEqual([
    403, 400, 200,
  ]);

  const chat = conversation(mesh, desk, "c", { user: "ada", tenant: "default" });
  await chat.import([
    { role: "user", content: "Stored" },
    { role: "assistant", content: "Yes" },
  ]);
  expect(() => chat.send("Hi")).toThrow('"default" is reserved');
  expect(() => chat.regenerate()).toThrow('"default" is reserved');
  expect(await chat.export()).toHaveLength(2);
  expect(model.requests).toEqual([]);
});
