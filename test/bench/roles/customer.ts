import { randomUUID } from "node:crypto";
import { chatHandler, conversation } from "@plexus/assistant";
import { connect, type Mesh } from "@plexus/mesh";
import type { Place } from "../contenders/contender.ts";
import { ANSWER } from "../conversations/model.ts";
import { serve } from "../serve.ts";

const QUESTION = "Where is the parcel of my order, and when will it arrive?";
const AT_ONCE = 64;
/** A page loads the last 20 turns. */
const SHOWN = 40;

let mesh: Mesh;
let handler: ReturnType<typeof chatHandler>;
let page: { id: string; messages: object[]; left: AbortController } | undefined;

const ask = (path: string, init?: RequestInit) =>
  handler(new Request(`http://127.0.0.1/api/chat${path}`, init));
const said = (role: string, text: string) => ({
  id: randomUUID(),
  role,
  parts: [{ type: "text", text }],
});

const customer = {
  /** Resolves with its process id. */
  async connect({ servers, namespace }: Place) {
    mesh = await connect({ servers, mesh: namespace, name: "customer", http: false });
    handler = chatHandler(mesh, "support", {
      owner: () => ({ user: "ada" }),
      rate: { requests: Infinity },
      pageHistory: "recent", // this page gives the answers ids of its own
    });
    return process.pid;
  },

  /** One turn in each of these conversations, all of which have users of their own. */
  async visit(from: number, to: number) {
    let next = from;
    const work = async () => {
      while (next < to) {
        const chat = conversation(mesh, "support", "chat", { user: `user-${next++}` });
        const { text } = await chat.send(QUESTION).result;
        if (text !== ANSWER) throw new Error(`The answer is "${text}".`);
      }
    };
    await Promise.all(Array.from({ length: AT_ONCE }, work));
  },

  /** As a page with `followChat` does: loads the messages, and follows the events. */
  async open(id: string) {
    page?.left.abort();
    const left = new AbortController();
    const { messages, position } = (await (await ask(`/${id}/messages`)).json()) as {
      messages: object[];
      position: string;
    };
    const { body } = await ask(`/${id}/events?after=${position}`);
    body!.pipeTo(new WritableStream(), { signal: left.signal }).catch(() => undefined);
    page = { id, messages, left };
  },

  /** As `useChat` does: posts all that the page shows, and reads the answer's stream. */
  async say(times: number) {
    const { id, messages } = page!;
    for (let turn = 0; turn < times; turn++) {
      messages.push(said("user", QUESTION));
      const headers = { "content-type": "application/json" };
      const body = JSON.stringify({ id, messages, trigger: "submit-message" });
      const stream = await (await ask("", { method: "POST", headers, body })).text();
      if (!stream.includes('"completed"')) throw new Error(`A turn has failed: ${stream}`);
      messages.push(said("assistant", ANSWER));
      messages.splice(0, messages.length - SHOWN);
    }
  },
};

export type Customer = typeof customer;
serve(customer);
