import { assistant, chatHandler } from "@plexus/assistant";
import { tool } from "@plexus/llm";
import { Chat } from "@ai-sdk/react";
import { DefaultChatTransport } from "ai";
import { expect, it } from "vitest";
import { z } from "zod";
import { useAssistants } from "../../support/assistants.ts";

const rig = useAssistants();
const source = { type: "source-url", sourceId: "s1", url: "https://example.com/rome" } as const;
const calling = (name: string) => ({ kind: "reply", toolCalls: [{ name, input: {} }] }) as const;

it.each(["its own assistant", "a hand-off"])(
  "a page has the parts that a tool of %s writes while it runs, and the same after a reload",
  async (speaker) => {
    const finish = Promise.withResolvers<void>();
    const weather = tool("weather", {
      description: "Weather",
      input: z.object({}),
      show: true,
      async *run(_, { writer }) {
        writer!.write(source);
        writer!.write({ type: "data-weather", id: "w", data: "loading" });
        writer!.write({ type: "data-hint", data: "HINT" });
        yield "asking";
        await finish.promise;
        writer!.write({ type: "data-weather", id: "w", data: "sunny" });
        writer!.write({ type: "message-metadata", messageMetadata: { city: "Rome" } });
        writer!.write({ type: "data-toast", data: "done", transient: true });
        return "Sunny.";
      },
    });
    const expert = assistant("expert", { tools: [weather] });
    const { mesh } = await rig.host(expert);
    await rig.host(assistant("desk", { tools: [weather], handoffs: [expert] }));
    if (speaker === "a hand-off") rig.provider.next(calling("transfer_to_expert"));
    rig.provider.next(calling("weather"), { kind: "reply", text: "It is sunny." });
    const route = chatHandler(mesh, "desk", {
      owner: () => ({ user: "ada" }),
      messageMetadata: (event) =>
        event.type === "turn-end" ? { paid: event.costUsd > 0, status: "mine" } : { at: event.at },
    });
    const api = "http://shop.test/chat";
    const fetch = (url: string | URL | Request, init?: RequestInit) =>
      route(new Request(url, init));
    const heard: unknown[] = [];
    const transport = new DefaultChatTransport({ api, fetch });
    const chat = new Chat({ id: "c", transport, onData: ({ data }) => heard.push(data) });

    const sending = chat.sendMessage({ text: "Weather?" });
    await expect
      .poll(() => chat.lastMessage?.parts.slice(-4))
      .toMatchObject([
        { output: "asking", preliminary: true },
        source,
        { data: "loading" },
        { data: "HINT" },
      ]);
    finish.resolve();
    await sending;

    const live: unknown = JSON.parse(JSON.stringify(chat.lastMessage));
    expect(chat.lastMessage!.parts.slice(-6, -2)).toMatchObject([
      { output: "Sunny." },
      source,
      { type: "data-weather", data: "sunny" },
      { type: "data-hint" },
    ]);
    expect(live).toMatchObject({
      metadata: { city: "Rome", paid: true, status: "completed", at: expect.any(Number) as number },
    });
    expect(heard).toContain("done");
    const { messages } = (await (await fetch(`${api}/c/messages`)).json()) as {
      messages: unknown[];
    };
    expect(messages.at(-1)).toEqual(live);
    expect(JSON.stringify(rig.provider.calls.at(-1)!.body)).not.toContain("HINT");
  },
);
