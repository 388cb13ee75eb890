import type { ConversationEvent, EventOf } from "@plexus/assistant";
import type { NodeProcess } from "@plexus/testing";
import { expect } from "vitest";

/** Makes the requests of the chat page of `plexus init`, at the address that `plexus dev` prints. With a cookie, it is that browser again. */
export async function openChat(
  dev: NodeProcess,
  known = "",
  agents = ["support", "triage", "desk"],
) {
  const [url] = /http\S+/.exec(await dev.waitForLine("Open chat in a browser", 300_000))!;
  for (const agent of agents) await dev.waitForLine(`ready as ${agent}`, 300_000);
  const page = await fetch(url, { headers: { cookie: known } });
  const cookie = page.headers.get("set-cookie")!.split(";")[0]!;
  let received = "";
  const closed = new AbortController();
  /** Reconnects as an `EventSource` does when the route ends its stream. It ends with the server, or with the page. */
  async function listen(): Promise<void> {
    for (;;) {
      const [, after = "0"] = [...received.matchAll(/^id: (.*)\n/gm)].at(-1) ?? [];
      const options = { headers: { cookie }, signal: closed.signal };
      const { ok, body } = await fetch(`${url}/api/chat/one/events?after=${after}`, options);
      if (!ok) return;
      for await (const text of body!.pipeThrough(new TextDecoderStream())) received += text;
    }
  }
  const reading = listen().catch(() => undefined);
  const of = <Type extends ConversationEvent["type"]>(type: Type) =>
    [...received.matchAll(/^data: (.*)\n/gm)]
      .map(([, data]) => JSON.parse(data!) as ConversationEvent)
      .filter((event): event is EventOf<Type> => event.type === type);
  /** All pieces of text that the page has got. */
  const shown = () => of("text").reduce((all, { text }) => all + text, "");
  return {
    html: await page.text(),
    script: async () => (await fetch(`${url}/page.js`)).text(),
    cookie,
    of,
    text: shown,
    waitFor: (part: string) => expect.poll(shown, { timeout: 90_000 }).toContain(part),
    async send(text: string): Promise<void> {
      const message = { id: crypto.randomUUID(), role: "user", parts: [{ type: "text", text }] };
      const response = await fetch(`${url}/api/chat`, {
        method: "POST",
        headers: { cookie, "content-type": "application/json" },
        body: JSON.stringify({ id: "one", message }),
      });
      expect(response.status).toBe(200);
      await response.body!.cancel();
    },
    async [Symbol.asyncDispose](): Promise<void> {
      closed.abort();
      await reading;
    },
  };
}
