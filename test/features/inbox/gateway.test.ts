import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import { hostGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { testKey, useGateways } from "../../support/gateway.ts";
import { askRefund, refund } from "./support.ts";

const meshes = useGateways();
const patient = { timeout: 20_000 };

test("callers see and answer the questions that their rights name", async () => {
  const ada = testKey("ada", { questions: { from: ["shop"], may: ["answer"] } });
  const bot = testKey("bot", { questions: { from: ["*"], may: ["answer", "relay"] } });
  const [reader, other] = [testKey("reader", { questions: { from: ["*"] } }), testKey("other")];
  const keys = [ada, bot, reader, other].map(({ entry }) => entry);
  const { mesh, url, post } = await meshes.gateway({ questions: true, callers: { keys } });
  const { id } = await mesh.questions.post("Refund?", { from: "shop", schema: z.boolean() });
  const hidden = await mesh.questions.post("Hire?", { from: "staff" });
  const act = async (who: typeof ada, path: string, body?: object) =>
    (await post(`/questions/${path}`, body, who.headers)).status;
  expect(await (await fetch(`${url}/questions`, ada)).json()).toMatchObject({
    questions: [{ id }],
  });
  expect(await (await fetch(`${url}/openapi.json`, ada)).text()).toContain("/questions/{id}/claim");
  expect([
    (await fetch(`${url}/questions`, other)).status,
    await act(reader, `${id}/answer`, { answer: true }),
    await act(ada, `${id}/answer`, { answer: true, by: "bob" }),
    await act(ada, `${id}/expire`),
    await act(ada, `${hidden.id}/answer`, { answer: true }),
    await act(ada, `${id}/answer`, { answer: 7 }),
    await act(ada, `${id}/claim`, { for: "soon" }),
    await act(ada, `${id}/claim`),
    await act(ada, `${id}/delegate`, { to: "bob" }),
    await act(ada, `${id}/answer`, { answer: true }),
    await act(bot, `${id}/answer`, { answer: true, by: "bob" }),
  ]).toEqual([403, 403, 403, 403, 404, 400, 400, 200, 200, 409, 200]);
  expect(await mesh.questions.get(id)).toMatchObject({ by: "bob", via: "key:bot" });
  expect((await fetch(`${(await meshes.gateway()).url}/questions`)).status).toBe(403);
});

test("webhooks tell of a question until it expires, through a failure and a change of gateways", async () => {
  const got: Record<string, unknown[]> = { "/own": [], "/slack": [], "/discord": [] };
  let requests = 0;
  await using receiver = createServer((request, response) => {
    void json(request).then((body) => {
      if (requests++ > 0) got[request.url!]!.push(body);
      return response.writeHead(requests > 1 ? 200 : 503, { connection: "close" }).end();
    });
  }).listen(0, "127.0.0.1");
  await once(receiver, "listening");
  const origin = `http://127.0.0.1:${(receiver.address() as AddressInfo).port}`;
  const options = {
    questions: true,
    outgoing: { trust: [origin] },
    webhooks: { pause: 10, takeover: 2_000 },
  };
  const mesh = await meshes.join();
  await hostGraph(mesh, refund);
  const { id } = await askRefund(mesh, "t");
  await mesh.questions.post("Ping <!channel>? **Pay** [here](https://pay.example)", {
    from: "bot",
  });
  const first = await meshes.gateway(options);
  await first.post("/webhooks", { url: `${origin}/own`, questions: { from: "refund" } });
  await expect
    .poll(() => got["/own"], patient)
    .toMatchObject([{ type: "question.asked", data: { id } }]);
  await first.post("/webhooks", {
    url: `${origin}/slack`,
    questions: { from: "bot" },
    format: "slack",
  });
  await expect
    .poll(() => got["/slack"], patient)
    .toEqual([{ text: expect.stringContaining("Ping &lt;!channel&gt;?"), mrkdwn: false }]);
  await first.post("/webhooks", {
    url: `${origin}/discord`,
    questions: { from: "bot" },
    format: "discord",
  });
  const escaped = String.raw`\<!channel\>? \*\*Pay\*\* \[here\]\(https\://pay.example\)`;
  await expect
    .poll(() => got["/discord"], patient)
    .toMatchObject([
      { content: expect.stringContaining(escaped), allowed_mentions: { parse: [] } },
    ]);
  await first.close();
  await mesh.questions.remind(id);
  await meshes.gateway(options);
  await expect
    .poll(() => got["/own"]!.at(-1), patient)
    .toMatchObject({ type: "question.reminded" });
  await mesh.questions.expire(id, { after: 1, otherwise: false });
  await expect
    .poll(() => got["/own"]!.slice(2), patient)
    .toMatchObject([{ type: "question.expired", data: { answer: false } }]);
});

test("a webhook tells once of the questions that have opened and closed while no gateway ran", async () => {
  const got: string[] = [];
  await using receiver = createServer((request, response) => {
    void json(request).then((body) => {
      const { type, data } = body as { type: string; data: { text: string } };
      got.push(`${type} ${data.text}`);
      return response.writeHead(200, { connection: "close" }).end();
    });
  }).listen(0, "127.0.0.1");
  await once(receiver, "listening");
  const url = `http://127.0.0.1:${(receiver.address() as AddressInfo).port}`;
  const options = { questions: true, outgoing: { trust: [url] }, webhooks: { takeover: 2_000 } };
  const { questions } = await meshes.join();
  const ask = async (text: string) => (await questions.post(text, { from: "shop" })).id;
  await questions.answer(await ask("Earlier?"), true);
  const first = await meshes.gateway(options);
  await first.post("/webhooks", { url, questions: { from: "shop" } });
  await first.close();
  await questions.answer(await ask("Ship?"), true);
  await questions.withdraw(await ask("Wrap?"));
  await meshes.gateway(options);
  await expect.poll(() => got, patient).toHaveLength(2);
  await ask("More?");
  await expect
    .poll(() => got.toSorted(), patient)
    .toEqual(["question.answered Ship?", "question.asked More?", "question.withdrawn Wrap?"]);
});
