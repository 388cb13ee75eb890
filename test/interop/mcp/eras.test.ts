import { StdioClientTransport } from "@modelcontextprotocol/client/stdio";
import { StdioServerTransport } from "@modelcontextprotocol/server/stdio";
import { PassThrough } from "node:stream";
import { agent } from "@plexus/core";
import { serveMcp, type GatewayOptions } from "@plexus/gateway";
import { END, START, StateGraph, graphTask, hostGraph } from "@plexus/workflow";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { main } from "../../support/cli.ts";
import { testKey, useGateways } from "../../support/gateway.ts";
import { sized } from "../../support/size.ts";
import { ERAS, balance, clientOf, rpc } from "./clients.ts";
import { Flags, Orders, Ticks, hostDesk, hostNamed } from "./desk.ts";

const t = useGateways();
const offered = { topics: [Orders, Ticks], states: [Flags] };
const says = (...texts: unknown[]) => ({ content: texts.map((text) => ({ type: "text", text })) });
const failsWith = (words: string) => ({ isError: true, ...says(expect.stringContaining(words)) });

async function replicas(options: GatewayOptions = {}): Promise<string> {
  return `${await balance(await Promise.all([t.gateway(options), t.gateway(options)]))}/mcp`;
}

describe.for(ERAS)("a client of %s, with two gateways that take turns", (era) => {
  test("calls capabilities, and hears the chunks of a stream as progress", async () => {
    await hostDesk(await t.join());
    const client = await clientOf(era, await replicas());
    await client.listTools(); // from now on it checks results against their schemas
    expect(await client.callTool({ name: "desk_add", arguments: { a: 1, b: 2 } })).toMatchObject({
      structuredContent: { sum: 3 },
    });
    expect(await client.run("desk_year", "2001-02-03T00:00:00Z")).toMatchObject(says("2001"));
    expect(await client.run("desk_maybe")).toMatchObject(says('{"n":1}'));
    expect(await client.run("desk_add")).toMatchObject(failsWith("INVALID_INPUT"));
    await expect(client.run("desk_nothing")).rejects.toMatchObject({ code: -32602 });
    const chunks: unknown[] = [];
    expect(
      await client.run("desk_spell", "abc", { onprogress: ({ message }) => chunks.push(message) }),
    ).toMatchObject(says("abc", "3"));
    expect(chunks).toEqual(["a", "b", "c"]);
    // More than a stream's credit, and than an answer buffers before it waits for its reader.
    const long = "x".repeat(sized(1_000, 5_000));
    expect(await client.run("desk_spell", long, { onprogress: () => undefined })).toMatchObject(
      says(long, String(long.length)),
    );
  });

  test("cancels a call, a stream and a task, and no other request", async () => {
    const { signals, finish } = await hostDesk(await t.join());
    const client = await clientOf(era, await replicas());
    const other = client.run("desk_work");
    await expect.poll(() => signals).toHaveLength(1);
    for (const name of ["desk_wait", "desk_drip", "desk_work"]) {
      const stop = new AbortController();
      const at = signals.length;
      client.run(name, undefined, { signal: stop.signal }).catch(() => undefined);
      await expect.poll(() => signals[at]?.aborted).toBe(false);
      stop.abort();
      await expect.poll(() => signals[at]!.reason).toMatchObject({ code: "CANCELED" });
    }
    finish();
    expect(await other).toMatchObject(says("done"));
  });

  test("answers a workflow's questions, is asked again after a wrong answer, and may decline", async () => {
    const graph = new StateGraph({ sure: z.boolean(), parts: z.array(z.int()) }, { name: "refund" })
      .addNode("ask", (_, ctx) => ({
        sure: ctx.interrupt("Pay?", z.boolean(), { for: "caller" }),
        parts: ctx.interrupt("Parts?", z.array(z.int()), { for: "caller" }),
      }))
      .addEdge(START, "ask")
      .addEdge("ask", END)
      .compile();
    const mesh = await t.join();
    await hostGraph(mesh, graph);
    await mesh.host(
      agent("refunds", {
        capabilities: { pay: { input: z.object({}), output: z.unknown(), durable: true } },
      }),
      { pay: graphTask(mesh, graph) },
    );
    const url = await replicas();
    const answers = [true, "many", "many", "[3, 4]"];
    const asked: string[] = [];
    const client = await clientOf(era, url, {
      person({ message }) {
        asked.push(message);
        return answers.length > 0
          ? { action: "accept", content: { answer: answers.shift()! } }
          : { action: "decline" };
      },
    });
    expect(await client.run("refunds_pay")).toMatchObject({
      structuredContent: { sure: true, parts: [3, 4] },
    });
    const again = expect.stringContaining("not taken");
    expect(asked).toEqual(["Pay?", "Parts?", again, again]);
    const declined = await client.run("refunds_pay");
    expect(declined).toMatchObject(failsWith("CANCELED"));
    expect(declined.content).toMatchObject([{ text: expect.stringMatching(/"Pay\?".*declined/) }]);
    expect(await (await clientOf(era, url)).run("refunds_pay")).toMatchObject(
      failsWith("INPUT_REQUIRED"),
    );
  });

  test("reads topics and states, and hears of changes to them and to the tools", async () => {
    const mesh = await t.join();
    const client = await clientOf(era, await replicas(offered));
    const uris = [
      "plexus://states/flags/a%20b",
      "plexus://topics/orders?shop=x",
      "plexus://topics/ticks",
    ] as const;
    expect((await client.listResources()).resources.map(({ name }) => name)).toEqual([
      "orders",
      "ticks",
      "flags",
    ]);
    expect((await client.listResourceTemplates()).resourceTemplates).toMatchObject([
      { uriTemplate: "plexus://topics/orders{?shop}" },
      { uriTemplate: "plexus://states/flags/{key}" },
    ]);
    await client.follow(...uris);
    // Twice, since a subscription may begin with a notice.
    for (const n of [1, 2]) {
      client.heard.length = 0;
      await mesh.state(Flags).set("a b", n);
      await mesh.publish(Orders, { shop: "x", n });
      await mesh.publish(Orders, { shop: "y", n });
      await mesh.publish(Ticks, n);
      await expect.poll(() => new Set(client.heard)).toEqual(new Set(uris));
    }
    await expect.poll(() => client.read(uris[0])).toBe(2);
    expect(await client.read(uris[1])).toEqual({ shop: "x", n: 2 });
    expect(await client.read("plexus://states/flags")).toEqual(["a b"]);
    for (const wrong of [
      "states/flags/none",
      "states/flags/%",
      "topics/orders?size=1",
      "topics/none",
    ])
      await expect(client.read(`plexus://${wrong}`)).rejects.toMatchObject({ code: -32602 });
    await hostNamed(mesh, "late", "hello");
    await expect.poll(() => client.heard).toContain("tools");
  });

  test("sees only what its key and its view allow", async () => {
    const mesh = await t.join();
    await hostNamed(mesh, "shop", "buy", "sell", "close");
    const { entry, headers } = testKey("ada", { agents: ["shop.buy", "shop.sell"], states: [] });
    const url = await replicas({
      ...offered,
      callers: { keys: [entry] },
      views: { small: ["shop.buy", "shop.close"] },
    });
    expect(await (await clientOf(era, url, { headers })).names()).toEqual([
      "shop_buy",
      "shop_sell",
    ]);
    const client = await clientOf(era, `${url}/small`, { headers });
    expect(await client.names()).toEqual(["shop_buy"]);
    for (const name of ["shop_sell", "shop_close"])
      await expect(client.run(name)).rejects.toThrow("not found");
    await expect(client.read("plexus://states/flags")).rejects.toThrow("not found");
    await expect(client.follow("plexus://states/flags")).rejects.toThrow("not found");
    expect(await rpc(era, url, "tools/list")).toMatchObject({ status: 401 });
    expect(await rpc(era, `${url}/large`, "tools/list", {}, headers)).toMatchObject({
      status: 404,
    });
  });
});

test.for(ERAS)(
  "a client of %s on pipes calls, subscribes, and ends the server by leaving",
  async (era) => {
    const mesh = await t.join();
    const [input, output] = [new PassThrough(), new PassThrough()];
    const serving = serveMcp(await t.join(), offered, { input, output });
    const client = await clientOf(era, new StdioServerTransport(output, input));
    await expect(client.follow("plexus://topics/none")).rejects.toThrow("not found");
    await client.follow("plexus://topics/ticks");
    await mesh.publish(Ticks, 7);
    const { finish } = await hostDesk(mesh);
    await expect.poll(() => client.heard).toEqual(["plexus://topics/ticks", "tools"]);
    expect(await client.read("plexus://topics/ticks")).toBe(7);
    expect(
      await client.run("desk_work", undefined, {
        onprogress: ({ message }) => message === "half" && finish(),
      }),
    ).toMatchObject(says("done"));
    input.end();
    await serving;
  },
);

test("a client starts plexus mcp", async () => {
  await hostNamed(await t.join(), "shop", "buy");
  const args = [
    "--conditions=plexus-source",
    main,
    "mcp",
    "--server",
    t.broker.url,
    "--mesh",
    t.name,
  ];
  const client = await clientOf(
    "2025-11-25",
    new StdioClientTransport({ command: process.execPath, args }),
  );
  expect(await client.names()).toEqual(["shop_buy"]);
  expect(await client.run("shop_buy")).toMatchObject(says("shop.buy"));
});

test("a request on a pipe may be longer than the SDK's own limit", async () => {
  await hostDesk(await t.join());
  const [input, output] = [new PassThrough(), new PassThrough()];
  const params = { name: "desk_add", arguments: { a: 1, b: 2 } };
  const line = JSON.stringify({ jsonrpc: "2.0", id: 1, method: "tools/call", params });
  for (let megabytes = 0; megabytes < 11; megabytes++) input.write(" ".repeat(1_048_576));
  input.end(`${line}\n`);
  await serveMcp(await t.join(), {}, { input, output });
  expect(JSON.parse(String(output.read()))).toMatchObject({
    result: { structuredContent: { sum: 3 } },
  });
});

test("a request is answered although the input has ended behind it", async () => {
  (await hostDesk(await t.join())).finish();
  const [input, output] = [new PassThrough(), new PassThrough()];
  input.end('{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"desk_work"}}\n');
  await serveMcp(await t.join(), {}, { input, output });
  expect(JSON.parse(String(output.read()))).toMatchObject({ result: says("done") });
});

const listing = (id: number, extra: string) =>
  `{"jsonrpc":"2.0","id":${id},"method":"tools/list","params":{"_meta":{"extra":${extra}}}}\n`;

test("a request on a pipe that is nested too deep is refused by name, and the next is answered", async () => {
  const [input, output] = [new PassThrough(), new PassThrough()];
  const open = "[".repeat(100_000);
  input.end(listing(1, open + "]".repeat(100_000)) + listing(2, open) + listing(3, "1"));
  await serveMcp(await t.join(), {}, { input, output });
  const lines = String(output.read(output.readableLength)).trim().split("\n");
  expect(lines.map((line): unknown => JSON.parse(line))).toMatchObject([
    { id: 1, error: { message: "The message is nested more than 100 levels deep." } },
    { id: 3, result: { tools: expect.any(Array) } },
  ]);
});
