import { createHmac, hash } from "node:crypto";
import { assistant, conversation, onTopic, onWebhook } from "@plexus/assistant";
import type { OnWebhookOptions, WebhookDelivery, WebhookVerifier } from "@plexus/assistant";
import { agent, topic } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { Webhook } from "standardwebhooks";
import { describe, expect, it } from "vitest";
import { z } from "zod";
import { until, useAssistants } from "../../support/assistants.ts";
import { gate, silent, upTo } from "../../support/mesh.ts";

const rig = useAssistants();
const desk = assistant("desk");
const secretOf = (word: string) => `whsec_${Buffer.from(word.repeat(8)).toString("base64")}`;
const [SECRET, FORMER, OTHER] = [secretOf("now"), secretOf("then"), secretOf("else")];
const hex = (secret: string, text: string) =>
  createHmac("sha256", secret).update(text).digest("hex");

interface Signing {
  readonly id?: string;
  readonly secret?: string;
  readonly ageMs?: number;
}

/** The headers with which each kind of sender signs a body. */
const SIGN = {
  standard(body: string, { id = "msg_1", secret = SECRET, ageMs = 0 }: Signing = {}) {
    const at = new Date(Date.now() - ageMs);
    return {
      "webhook-id": id,
      "webhook-timestamp": String(Math.floor(at.getTime() / 1_000)),
      "webhook-signature": `v1,c2hvcnQ= ${new Webhook(secret).sign(id, at, body)}`,
    };
  },
  github: (body: string, { id = "d1", secret = SECRET }: Signing = {}) => ({
    "x-github-delivery": id,
    "x-hub-signature-256": `sha256=${hex(secret, body)}`,
  }),
  stripe(body: string, { secret = SECRET, ageMs = 0 }: Signing = {}) {
    const time = Math.floor((Date.now() - ageMs) / 1_000);
    return { "stripe-signature": `t=${time},v1=00,v1=${hex(secret, `${time}.${body}`)},v0=11` };
  },
  slack(body: string, { secret = SECRET, ageMs = 0 }: Signing = {}) {
    const time = String(Math.floor((Date.now() - ageMs) / 1_000));
    const signature = `v0=${hex(secret, `v0:${time}:${body}`)}`;
    return { "x-slack-request-timestamp": time, "x-slack-signature": signature };
  },
};

type Handler = ReturnType<typeof onWebhook>;

async function post(handler: Handler, body: string, headers: object): Promise<number> {
  const init = { method: "POST", body, headers: { ...headers } };
  return (await handler(new Request("http://127.0.0.1/hook", init))).status;
}

/** A handler that ignores every delivery, so that it needs no host. */
function noting(mesh: Mesh, options: Partial<OnWebhookOptions>) {
  const seen: WebhookDelivery[] = [];
  const message = (delivery: WebhookDelivery) => void seen.push(delivery);
  const all = { signature: "standard", secret: SECRET, message, ...options } as const;
  return { seen, handler: onWebhook(mesh, desk, all) };
}

/** The messages of a conversation, once all are answered. */
async function said(mesh: Mesh, id: string, owner = {}): Promise<string[]> {
  const chat = conversation(mesh, desk, id, owner);
  const events = await Array.fromAsync(chat.follow({ untilIdle: true }));
  return events.flatMap((event) => (event.type === "message" ? [event.text] : []));
}

const answerTo = async (handler: Handler, body: string, headers: object = SIGN.slack(body)) => {
  const init = { method: "POST", body, headers: { ...headers } };
  const response = await handler(new Request("http://127.0.0.1/hook", init));
  return [response.status, await response.text()];
};
const own = (mesh: Mesh, verify: unknown, more = {}) =>
  noting(mesh, { signature: undefined, secret: undefined, verify, ...more } as never);

const slackEvent = (id: string, n: number) =>
  `{"type":"event_callback","event_id":"${id}","n":${n}}`;

describe("a webhook of Slack", () => {
  const form = { "content-type": "application/x-www-form-urlencoded" };

  it("gets its challenge back only if it is signed, and a certificate check reaches no assistant", async () => {
    const { handler, seen } = noting(await rig.meshes.join(), { signature: "slack" });
    const body = '{"type":"url_verification","challenge":"c-42"}';
    expect(await answerTo(handler, body)).toEqual([200, "c-42"]);
    expect((await answerTo(handler, body, SIGN.slack(body, { secret: OTHER })))[0]).toBe(401);
    expect(await answerTo(handler, "token=t&ssl_check=1&text=hi", form)).toEqual([200, ""]);
    expect(seen).toEqual([]);
  });

  it("may be a command or an interaction, whose answer is empty", async () => {
    const { handler, seen } = noting(await rig.meshes.join(), { signature: "slack" });
    const click = `payload=${encodeURIComponent('{"type":"block_actions"}')}`;
    for (const body of ["command=%2Fask&text=Wie+sp%C3%A4t", click])
      expect(await answerTo(handler, body, { ...SIGN.slack(body), ...form })).toEqual([200, ""]);
    expect(seen.map(({ body }) => body)).toEqual([
      { command: "/ask", text: "Wie spät" },
      { type: "block_actions" },
    ]);
  });

  it("is answered while its message is still being made, and its retries start no second turn", async () => {
    const mesh = await rig.meshes.join();
    await rig.host(desk);
    const slow = gate();
    const message = () => slow.opened.then(() => ({ conversation: "general", text: "Hello" }));
    const { handler } = noting(mesh, { signature: "slack", message, timeout: "1m" });
    expect((await answerTo(handler, slackEvent("Ev1", 0)))[0]).toBe(503);
    slow.open();
    await expect.poll(() => said(mesh, "general"), { timeout: 30_000 }).toEqual(["Hello"]);
    for (const body of [slackEvent("Ev1", 1), slackEvent("Ev2", 1)])
      await expect.poll(() => answerTo(handler, body), { timeout: 30_000 }).toEqual([200, ""]);
    expect(await said(mesh, "general")).toEqual(["Hello", "Hello"]);
  });
});

describe("a webhook with a verifier of the user's own", () => {
  it("is admitted by true or by an id, after the verifier has seen the raw bytes", async () => {
    const verify: WebhookVerifier = async ({ raw, headers }) =>
      headers.get("x-sig") === hex(SECRET, raw.toString()) &&
      (raw.length > 3 ? { id: "e7" } : true);
    const { handler, seen } = own(await rig.meshes.join(), verify);
    for (const body of ["{ }", '{ "a": 1 }'])
      expect(await post(handler, body, { "x-sig": hex(SECRET, body) })).toBe(200);
    expect(await post(handler, "{}", { "x-sig": hex(SECRET, "{ }") })).toBe(401);
    expect(seen.map(({ id }) => id)).toEqual([hash("sha256", "{ }"), "e7"]);
  });

  it("is refused if the verifier throws, hangs or returns anything else", async () => {
    const mesh = await rig.meshes.join();
    const error = Object.assign(new Error("no"), { id: "e" });
    const odd = [
      undefined,
      null,
      "false",
      1,
      {},
      [],
      { id: "" },
      { id: 7 },
      { id: "e", ok: false },
    ];
    const cases = [
      [401, () => JSON.parse("{") as unknown],
      [401, () => Promise.reject(error)],
      [503, () => new Promise(() => {})],
      ...[...odd, error].map((value) => [500, () => value] as const),
    ] as const;
    for (const [status, verify] of cases) {
      const { handler, seen } = own(mesh, verify, { timeout: status === 503 ? 20 : "1m" });
      expect([await post(handler, "{}", {}), seen]).toEqual([status, []]);
    }
    expect(() => own(mesh, () => true, { secret: SECRET })).toThrow("takes the place of secret");
    expect(() => own(mesh, true)).toThrow("verify is a function");
    expect(() => own(mesh, undefined)).toThrow("give the option verify");
  });
});

describe("a webhook", () => {
  it.each(["standard", "github", "stripe", "slack"] as const)(
    "signed as %s is taken only whole, in time, and with one of the secrets",
    async (signature) => {
      const mesh = await rig.meshes.join();
      const { handler, seen } = noting(mesh, { signature, secret: [SECRET, FORMER] });
      const [body, sign] = ['{ "city":  "Zürich" }\n', SIGN[signature]];
      const untimely = signature === "github" ? 200 : 401;

      expect(await post(handler, body, sign(body, { secret: OTHER }))).toBe(401);
      expect(await post(handler, body.trim(), sign(body))).toBe(401);
      expect(await post(handler, body, {})).toBe(401);
      expect(seen).toEqual([]);
      expect(await post(handler, body, sign(body))).toBe(200);
      expect(await post(handler, body, sign(body, { secret: FORMER }))).toBe(200);
      expect(await post(handler, body, sign(body, { ageMs: 600_000 }))).toBe(untimely);
      expect(await post(handler, body, sign(body, { ageMs: -600_000 }))).toBe(untimely);
      expect(seen[0]!.body).toEqual({ city: "Zürich" });
    },
  );

  it("may be a form, and is refused if it is too large or cannot be read", async () => {
    const { handler, seen } = noting(await rig.meshes.join(), { maxBytes: 200 });
    const send = (body: string, type: string) =>
      post(handler, body, { ...SIGN.standard(body), "content-type": type });
    const form = "application/x-www-form-urlencoded";
    const part = '--b\r\nContent-Disposition: form-data; name="to"\r\n\r\nAda\r\n--b--\r\n';

    await send("to=Ada+L%C3%B6we&tag=a&tag=b", form);
    await send(`payload=${encodeURIComponent('{"n":1}')}`, form);
    await send(part, "multipart/form-data; boundary=b");
    await send('{"n":2}', form);

    expect(await send("{", "application/json")).toBe(400);
    expect(await send(`"${"x".repeat(199)}"`, "application/json")).toBe(413);
    expect((await handler(new Request("http://127.0.0.1/hook"))).status).toBe(405);
    expect(seen.map(({ body }) => body)).toEqual([
      { to: "Ada Löwe", tag: ["a", "b"] },
      { n: 1 },
      { to: "Ada" },
      { n: 2 },
    ]);
  });

  it("gets no handler without a secret, or with a wrong option", async () => {
    const mesh = await rig.meshes.join();
    for (const secret of [undefined, "", " ", [], [SECRET, undefined]]) {
      expect(() => noting(mesh, { signature: "github", secret })).toThrow(/missing or empty/);
    }
    expect(() => noting(mesh, { secret: "whsec_" })).toThrow(/base64/);
    expect(() => noting(mesh, { signature: "svix" as never })).toThrow(/one of standard/);
    expect(() => noting(mesh, { maxBytes: Number.NaN })).toThrow(/maxBytes/);
    const misspelled = { secret: SECRET, secrets: [] };
    expect(() => noting(mesh, misspelled)).toThrow(/no option secrets/);
  });

  it("gets 503 without a host, and then starts one turn however often and wherever it arrives", async () => {
    const meshes = [await rig.meshes.join(), await rig.meshes.join()];
    const mesh = meshes[0]!;
    let count = 0;
    const message = () => ({ user: "ada", text: `wording ${count++}` });
    const everywhere = (
      signature: keyof typeof SIGN,
      bodyOf: (n: number) => string,
      signing: (n: number) => Signing = () => ({}),
    ) =>
      Promise.all(
        upTo(4).map((n) => {
          const options = { signature, secret: SECRET, message, timeout: "1m" } as const;
          const handler = onWebhook(meshes[n % 2]!, desk, options);
          return post(handler, bodyOf(n), SIGN[signature](bodyOf(n), signing(n)));
        }),
      );
    const early = noting(mesh, { message, timeout: 100 }).handler;
    expect(await post(early, "{}", SIGN.standard("{}"))).toBe(503);
    await rig.host(desk);

    const statuses = await Promise.all([
      everywhere("standard", () => "{}"),
      everywhere(
        "github",
        () => '{"issue":7}',
        (n) => ({ id: `delivery-${n}` }),
      ),
      everywhere("stripe", (n) => `{"id":"evt_9","pending_webhooks":${n}}`),
    ]);

    expect(statuses.flat()).toEqual(upTo(12).map(() => 202));
    for (const id of ["msg_1", hash("sha256", '{"issue":7}'), "evt_9"]) {
      expect(await said(mesh, id, { user: "ada" })).toHaveLength(1);
    }
    expect(rig.provider.calls).toHaveLength(3);
    for (const wrong of [{ text: "" }, { text: "Hi", userId: "ada" }, "Hi"]) {
      const { handler } = noting(mesh, { message: () => wrong as never, timeout: "1m" });
      expect(await post(handler, "{}", SIGN.standard("{}", { id: "msg_2" }))).toBe(500);
    }
  });
});

describe("a topic", () => {
  const schema = z.object({ order: z.string() });
  const Late = topic("late", { schema, durable: true });
  const Lost = topic("lost", { schema, durable: true });
  const Seen = topic("seen", { schema });

  it("keeps an event until its conversation has room, and starts one turn for each", async () => {
    const waiting = gate();
    const log = {
      ...silent,
      child: () => log,
      warn: (...line: unknown[]) => void (/event waits/.test(String(line[1])) && waiting.open()),
    };
    const meshes = [await rig.meshes.join({ log }), await rig.meshes.join({ log })];
    const mesh = meshes[0]!;
    let count = 0;
    const about = (what: string) => ({
      message: ({ order }: { order: string }) =>
        order === "test" ? undefined : { conversation: "c", text: `${order} ${what} ${count++}` },
    });
    const heard = (start: string) =>
      until(
        conversation(mesh, desk, "c").follow(),
        (event) => event.type === "message" && event.text.startsWith(start),
      );
    for (const one of meshes) {
      await onTopic(one, desk, Late, { ...about("late"), maxDeliveries: 1 });
      await onTopic(one, desk, Lost, about("lost"));
      await onTopic(one, desk, Seen, about("seen"));
    }
    const free = gate();
    await rig.host(assistant("desk", { instructions: () => free.opened.then(() => "Be brief.") }));
    const chat = conversation(mesh, desk, "c");
    await chat.send("runs").accepted;
    await Promise.all(upTo(100).map(() => chat.send("waits").accepted));
    await mesh.publish(Late, { order: "test" });
    await mesh.publish(Late, { order: "A" }, { id: "A" });
    await waiting.opened;

    await chat.delete();
    free.open();
    await heard("A late");
    await mesh.publish(Lost, { order: "A" }, { id: "A" });
    await heard("A lost");
    await mesh.publish(Seen, { order: "B" });
    await heard("B seen");

    const texts = (await said(mesh, "c")).map((text) => text.replace(/ \d+$/, ""));
    expect(texts).toEqual(["A late", "A lost", "B seen"]);
    await expect(onTopic(mesh, desk, Seen, { ...about(""), from: "all" })).rejects.toThrow(
      /needs a durable topic/,
    );
  });

  it("starts no second turn for an event that comes again", async () => {
    const { mesh } = await rig.host(desk);
    const Brief = topic("brief", { schema, durable: { dedupe: "100ms" } });
    const ids: string[] = [];
    const subscription = await onTopic(mesh, desk, Brief, {
      message: (_value, { id }) => ({ text: `delivery ${ids.push(id)}` }),
    });

    // The broker stores the event again as soon as it has forgotten the id.
    const again = async () => {
      await mesh.publish(Brief, { order: "A" }, { id: "e1" }).catch(() => undefined);
      return ids.length;
    };
    await expect.poll(again, { timeout: 20_000 }).toBeGreaterThanOrEqual(3);
    await subscription.unsubscribe();

    expect(new Set(ids)).toEqual(new Set(["e1"]));
    expect(await said(mesh, "e1")).toEqual(["delivery 1"]);
    expect(rig.provider.calls).toHaveLength(1);
  });
});

describe("a schedule", () => {
  it("starts one turn for each time, also if its task runs again behind the message", async () => {
    const { mesh } = await rig.host(desk);
    const ask = { input: z.string(), output: z.null(), durable: true } as const;
    const Clock = agent("clock", { capabilities: { ask } });
    const attempts: number[] = [];
    await mesh.host(Clock, {
      async ask(text, { id, attempt }) {
        attempts.push(attempt);
        await conversation(mesh, desk, "daily").send(text, { id }).accepted;
        if (attempt === 1) throw new Error("The result is lost.");
        return null;
      },
    });
    const schedule = { every: "30d", agent: Clock, capability: "ask", input: "News?" } as const;
    await mesh.schedules.set("news", schedule);

    await mesh.tasks.get(await mesh.schedules.trigger("news")).result();
    await mesh.tasks.get(await mesh.schedules.trigger("news")).result();

    expect(attempts).toEqual([1, 2, 1, 2]);
    expect(await said(mesh, "daily")).toEqual(["News?", "News?"]);
  });
});
