import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { request, type IncomingMessage } from "node:http";
import { text as textOf } from "node:stream/consumers";
import { QUESTION, type Converse, type ModelPlace } from "./conversation.ts";

interface Part {
  readonly type: string;
  readonly delta?: string;
  readonly errorText?: string;
}

/** Posts what `useChat` posts, and reads the answer as cheaply as the floor reads the provider's. */
export function open({ gateway }: ModelPlace): Converse {
  const { url, key } = gateway!;
  const headers = { authorization: `Bearer ${key}`, "content-type": "application/json" };
  return (id) =>
    async function* () {
      const message = { id: randomUUID(), role: "user", parts: [{ type: "text", text: QUESTION }] };
      const sent = request(`${url}/assistants/support`, { method: "POST", headers });
      sent.end(JSON.stringify({ id, trigger: "submit-message", message }));
      const [response] = (await once(sent, "response")) as [IncomingMessage];
      if (response.statusCode !== 200) throw new Error(await textOf(response));
      let unfinished = "";
      for await (const text of response.setEncoding("utf8") as AsyncIterable<string>) {
        const lines = (unfinished + text).split("\n");
        unfinished = lines.pop()!;
        for (const line of lines) {
          if (!line.startsWith("data: {")) continue;
          const part = JSON.parse(line.slice("data: ".length)) as Part;
          if (part.type === "text-delta") yield part.delta!;
          if (part.type === "error") throw new Error(part.errorText);
        }
      }
    };
}
