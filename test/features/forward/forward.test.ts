import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { MeshError, agent, topic } from "@plexus/core";
import { forward, type ForwardOptions } from "@plexus/gateway";
import type { Mesh } from "@plexus/mesh";
import { describe, expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { freePort } from "../../support/free-port.ts";
import { useMeshes } from "../../support/mesh.ts";
import { startService, type Work } from "./service.ts";

const t = useMeshes();
const PATIENTLY = { timeout: 30_000 };
const retry = { attempts: 2, first: "10ms", max: "10ms" } as const;
const Notes = topic("notes.{team}", {
  schema: z.object({ team: z.string(), at: z.date() }),
  durable: true,
});
const Clerk = agent("clerk", {
  capabilities: {
    due: { input: z.date(), output: z.object({ at: z.date(), cents: z.bigint() }) },
    ping: { input: z.void(), output: z.void() },
    work: { input: z.string(), output: z.string(), durable: { retry } },
  },
});

async function hosted(handle: (work: Work) => unknown, options: ForwardOptions = {}) {
  const [mesh, service] = await Promise.all([t.join(), startService(handle)]);
  const { url } = service;
  const host = async (on: Mesh) =>
    on.host(
      Clerk,
      { due: forward(url), ping: forward(url), work: forward(url, options) },
      { drainTimeout: "100ms" },
    );
  const instance = await host(mesh);
  const submit = () => mesh.submit(Clerk, "work", "A7");
  return { ...service, mesh, instance, host, submit, run: async () => (await submit()).result() };
}

async function openQuestion(mesh: Mesh) {
  const list = async () => (await mesh.questions.list({ state: "open" })).questions;
  await expect.poll(list, PATIENTLY).toHaveLength(1);
  return (await list())[0]!;
}

test("the request names the tenant of its work, if that has one", async () => {
  const { mesh, run } = await hosted(({ tenant = "none" }) => ({ output: tenant }));
  const task = await mesh.submit(Clerk, "work", "A7", { tenant: "nörth/1" });
  expect([await task.result(), await run()]).toEqual(["nörth/1", "none"]);
});

describe("the service's answer", () => {
  test("a call carries dates, long integers and nothing as its contract says", async () => {
    const { mesh, seen } = await hosted(({ input, response }) => {
      const output = input && `{"at":${JSON.stringify(input)},"cents":9007199254740993}`;
      response.end(`{"output":${String(output)}}`);
    });
    const at = new Date("2026-03-01T10:00:00Z");
    expect(await mesh.get(Clerk).due(at)).toEqual({ at, cents: 9_007_199_254_740_993n });
    expect(await mesh.get(Clerk).ping()).toBeUndefined();
    expect(seen.map(({ input }) => input)).toEqual([at.toISOString(), null]);
  });

  test("only the events of the successful attempt are published", async () => {
    const { mesh, run } = await hosted(
      ({ attempt }) => ({
        output: attempt === 1 ? 7 : "done",
        emit: [{ topic: "notes.{team}", value: { team: `t${attempt}`, at: new Date(0) } }],
      }),
      { emits: [Notes] },
    );
    const heard: unknown[] = [];
    await mesh.subscribe(Notes, (note) => void heard.push(note));
    expect(await run()).toBe("done");
    await expect.poll(() => heard, PATIENTLY).toEqual([{ team: "t2", at: new Date(0) }]);
  });

  test.each([
    [200, '{"output": "a', /unusable answer. The body is no JSON/],
    [200, "<html><style>a{}</style><h1>Sign in</h1>", /an HTML page: Sign in$/],
    [500, "<!doctype html><title>Server Error</title>", /500 with an HTML page: Server Error/],
    [404, "HTTPStatusError('No such order.')", /404 with this body: HTTPStatusError/],
    [200, '{"output": 7}', /work: .*expected string/],
    [200, '{"text": "a"}', /must be .*Unrecognized key: "text"/],
    [200, '{"output":"a","emit":[{"topic":"notes","value":1}]}', /lacks the topic "notes"/],
    [200, "huge", /may have 32 MiB/],
  ])("status %i with %s uses the attempts, and is named", async (status, body, reason) => {
    const text = body === "huge" ? Buffer.alloc(33 * 1_048_576, " ") : body;
    const { run, seen } = await hosted(({ response }) => void response.writeHead(status).end(text));
    await expect(run()).rejects.toThrow(reason);
    expect(seen.map(({ attempt }) => attempt)).toEqual([1, 2]);
  });

  test("a service that dies between its headers and its body has not succeeded", async () => {
    const Reader = agent("reader", {
      capabilities: { read: { input: z.void(), output: z.void(), durable: { retry } } },
    });
    const { url, seen } = await startService(({ attempt, request }) => {
      if (attempt > 1) return {};
      return void request.socket.end("HTTP/1.0 200 OK\r\n\r\n");
    });
    const mesh = await t.join();
    await mesh.host(Reader, { read: forward(url) });
    await (await mesh.submit(Reader, "read", undefined)).result();
    expect(seen).toHaveLength(2);
  });

  test("an error with a final code is not retried", async () => {
    const error = { code: "INVALID_INPUT", message: "No such order." };
    const { run, seen } = await hosted(
      ({ response }) => void response.writeHead(400).end(JSON.stringify({ error })),
    );
    await expect(run()).rejects.toMatchObject(error);
    expect(seen).toHaveLength(1);
  });

  test("an event outlasts its attempts while the service is away or answers 503", async () => {
    const Reader = agent("reader", {
      capabilities: { read: { on: Notes, durable: { retry: { ...retry, wait: "1h" } } } },
    });
    const [mesh, port] = await Promise.all([t.join(), freePort()]);
    const handler = forward(`http://127.0.0.1:${port}`);
    let tries = 0;
    await mesh.host(Reader, { read: (note, context) => (tries++, handler(note, context)) });
    await mesh.publish(Notes, { team: "a", at: new Date() });
    await expect.poll(() => tries, PATIENTLY).toBeGreaterThanOrEqual(2);
    const { seen } = await startService(
      ({ response }) => void response.writeHead(seen.length === 1 ? 503 : 204).end(),
      port,
    );
    await expect.poll(() => seen, PATIENTLY).toHaveLength(2);
    expect(seen[1]).toMatchObject({ attempt: 2, event: { key: "a" } });
  });

  test("once a service has sent Plexus-Protocol, an answer without it makes a task wait", async () => {
    const statuses = [200, 404, 401, 404, 200, 413, 413];
    const { run, seen } = await hosted(({ response }) => {
      const status = statuses.shift()!;
      const headers = status === 200 ? { "plexus-protocol": "2" } : {};
      response.writeHead(status, headers).end('{"output":"done"}');
    });
    expect([await run(), await run()]).toEqual(["done", "done"]);
    await expect(run()).rejects.toThrow("413");
    expect(seen.map(({ attempt }) => attempt)).toEqual([1, 1, 1, 1, 1, 1, 2]);
  });

  test("an event outlasts its attempts while a proxy has no route to a plain service", async () => {
    const Reader = agent("reader", {
      capabilities: { read: { on: Notes, durable: { retry: { ...retry, wait: "1h" } } } },
    });
    let posts = 0;
    const proxy = createServer(({ method }, response) => {
      if (method === "POST") posts++;
      response.writeHead(posts <= retry.attempts ? 404 : 204).end();
    }).listen(0, "127.0.0.1");
    onTestFinished(() => proxy.close().closeAllConnections());
    const [mesh] = await Promise.all([t.join(), once(proxy, "listening")]);
    const { port } = proxy.address() as AddressInfo;
    await mesh.host(Reader, { read: forward(`http://127.0.0.1:${port}`) });
    await mesh.publish(Notes, { team: "a", at: new Date() });
    await expect.poll(() => posts, PATIENTLY).toBe(retry.attempts + 1);
  });

  test("a cancel closes the request and ends the address", async () => {
    const { submit, seen, open } = await hosted(() => undefined);
    const task = await submit();
    await expect.poll(() => seen, PATIENTLY).toHaveLength(1);
    await task.cancel();
    await expect.poll(() => open.size, PATIENTLY).toBe(0);
    expect((await seen[0]!.post("/effects/start", { key: "late" })).status).toBe(410);
  });
});

describe("the execution's address", () => {
  test("it is on loopback, needs its token, and names what is wrong with a request", async () => {
    const { run, seen } = await hosted(
      async ({ url, post }) => {
        const answers = await Promise.all([
          fetch(`${url}/effects/start`, { method: "POST", body: '{"key":"a"}' }),
          post("/effects/start", "{"),
          post("/effects/start", { name: "a" }),
          post("/effects/start", { key: "#own" }),
          post("/effects/start", " ".repeat(33 * 1_048_576)),
          post("/effects/finish", { key: "unstarted" }),
          post("/effects/finish", { key: "unstarted", result: 1, error: "" }),
          post("/calls", { agent: "bank", capability: "ping" }),
          post("/v1/chat/completions", { model: "a", messages: [] }),
          post("/other", {}),
        ]);
        return { output: answers.map(({ status }) => status).join() };
      },
      { secret: "s3" },
    );
    expect(await run()).toBe("401,400,400,400,413,400,400,403,400,404");
    expect(seen[0]!.url).toMatch(/^http:\/\/127\.0\.0\.1:/);
    expect(seen[0]!.request.headers.authorization).toBe("Bearer s3");
    expect((await seen[0]!.post("/effects/start", { key: "a" })).status).toBe(410);
  });

  test("listen chooses its port and its URL, and a port that is taken is named", async () => {
    const port = await freePort();
    const listen = { host: "127.0.0.1", port, url: `http://localhost:${port}/` };
    const { run, seen, url } = await hosted(
      async ({ host }) => ({
        output: String((await host("/effects/start", { key: "a" }))["done"]),
      }),
      { listen },
    );
    expect(await run()).toBe("false");
    expect(seen[0]!.url).toMatch(new RegExp(`^http://localhost:${port}/[\\w-]+$`));

    const Other = agent("other", { capabilities: { run: { input: z.void(), output: z.void() } } });
    const mesh = await t.join();
    await mesh.host(Other, { run: forward(url, { listen: { port } }) });
    await expect(mesh.get(Other).run()).rejects.toThrow(/cannot listen .*EADDRINUSE/);
  });

  test("a task waits while another program has the port", async () => {
    const other = createServer().listen(0, "127.0.0.1");
    await once(other, "listening");
    const { port } = other.address() as AddressInfo;
    const { submit, seen } = await hosted(() => ({ output: "done" }), { listen: { port } });
    const task = await submit();
    await expect
      .poll(async () => JSON.stringify(await task.status()), PATIENTLY)
      .toMatch(`:${port}`);
    other.close();
    expect([await task.result(), seen[0]!.attempt]).toEqual(["done", 1]);
  });

  test("malformed options are refused at once", () => {
    expect(() => forward("localhost:8000")).toThrow("url: expected a URL");
    expect(() => forward("http://localhost", { emit: [] } as ForwardOptions)).toThrow('"emit"');
    for (const secret of [undefined, ""])
      expect(() => forward("http://localhost", { secret })).toThrow("options.secret");
  });

  test("an effect keeps its idempotency key until it is finished, and then its exact result", async () => {
    const keys: unknown[] = [];
    const key = ["pay", "A7"];
    const { run } = await hosted(async ({ attempt, host, post }) => {
      if (attempt === 2) return { output: await (await post("/effects/start", { key })).text() };
      keys.push((await host("/effects/start", { key }))["idempotencyKey"]);
      await host("/effects/finish", { key, error: "The shop is busy." });
      keys.push((await host("/effects/start", { key }))["idempotencyKey"]);
      await host("/effects/finish", '{"key":["pay","A7"],"result":{"id":9007199254740993}}');
      await host("/effects/start", { key: "never finished" });
      throw new Error("crashed");
    });
    expect(await run()).toBe('{"done":true,"result":{"id":9007199254740993}}');
    expect(keys).toEqual([expect.any(String), keys[0]]);
  });

  test("a key that starts twice fails the task, even if the service goes on", async () => {
    const { run, seen } = await hosted(async ({ post }) => {
      for (const _ of ["book", "lamp"]) await post("/effects/start", { key: "charge" });
      return { output: "fine" };
    });
    await expect(run()).rejects.toMatchObject({ code: "INVALID_CONTRACT" });
    expect(seen).toHaveLength(1);
  });

  test("a question holds no request, ignores a service that goes on, and outlives its host", async () => {
    let drafts = 0;
    const { mesh, instance, host, submit, seen, open } = await hosted(async (work) => {
      if (!(await work.host("/effects/start", { key: "draft" }))["done"])
        await work.host("/effects/finish", { key: "draft", result: ++drafts });
      const answers: unknown[] = [];
      for (const [key, schema] of [["ok"], ["cents", { type: "integer" }]]) {
        const asked = work.host("/questions", { key, question: key, schema });
        answers.push((await asked.catch(() => ({ answer: "swallowed" }))).answer);
      }
      return { output: answers.join() };
    });
    const task = await submit();
    // A further wait may start after the first, so the second question may be open already.
    const first = async () =>
      (await mesh.questions.list()).questions.find(({ text }) => text === "ok");
    await expect.poll(first, PATIENTLY).toBeDefined();
    await mesh.questions.answer((await first())!.id, true);
    await expect.poll(() => [seen.length, open.size], PATIENTLY).toEqual([2, 0]);
    const { id } = await openQuestion(mesh);
    await instance.drain();
    await expect(mesh.questions.answer(id, "many")).rejects.toThrow("integer");
    await mesh.questions.answer(id, 40);
    await host(await t.join());
    expect(await task.result()).toBe("true,40");
    expect([drafts, seen.length]).toEqual([1, 3]);
  });

  test("a question frees its slot and its host, and new words are asked anew", async () => {
    const Reader = agent("reader", { capabilities: { read: { on: Notes } } });
    const schema = { $ref: "#/$defs/yes", $defs: { yes: { const: "yes" } } };
    let words = "Send it?";
    const { url, seen } = await startService(async ({ host, event }) => {
      if (event?.key === "a") await host("/questions", { key: "ok", question: words, schema });
      return {};
    });
    const mesh = await t.join();
    const options = { taskConcurrency: 1, drainTimeout: "1h" } as const;
    const instance = await mesh.host(Reader, { read: forward(url) }, options);
    for (const team of ["a", "b"]) await mesh.publish(Notes, { team, at: new Date() });
    const first = await openQuestion(mesh);
    await expect.poll(() => seen, PATIENTLY).toHaveLength(2);
    words = "Send it twice?";
    await expect(mesh.questions.answer(first.id, "no")).rejects.toThrow("yes");
    await mesh.questions.answer(first.id, "yes");
    expect((await openQuestion(mesh)).value).toBe(words);
    await instance.drain();
  });

  test("an effect beside a question is recorded, and a service that hangs is cut off", async () => {
    const { mesh, submit, seen, open } = await hosted(async ({ host, post }) => {
      const { done, result } = await host("/effects/start", { key: "mail" });
      if (done) return { output: result };
      await post("/questions", { key: "ok", question: "Go on?" });
      await host("/effects/finish", { key: "mail", result: "sent" });
      return undefined;
    });
    const task = await submit();
    const { id } = await openQuestion(mesh);
    await expect.poll(() => open.size, PATIENTLY).toBe(0);
    await mesh.questions.answer(id, true);
    expect(await task.result()).toBe("sent");
    expect(seen).toHaveLength(2);
  });

  test("a call to another agent is recorded, and its refusal reaches the service", async () => {
    const Stock = agent("stock", {
      capabilities: { take: { input: z.int(), output: z.object({ at: z.date() }) } },
    });
    const taken: number[] = [];
    const { mesh, run } = await hosted(
      async ({ attempt, host, post }) => {
        const call = { agent: "stock", capability: "take" };
        const { output } = await host("/calls", { ...call, input: 3 });
        if (attempt === 1) throw new Error("crashed");
        const { status } = await post("/calls", { ...call, input: 9 });
        return { output: JSON.stringify([output, status]) };
      },
      { calls: [Stock] },
    );
    await mesh.host(Stock, {
      take(count) {
        if (count > 5) throw new MeshError("CONFLICT", "Too few are left.");
        taken.push(count);
        return { at: new Date(0) };
      },
    });
    expect(await run()).toBe('[{"at":"1970-01-01T00:00:00.000Z"},409]');
    expect(taken).toEqual([3]);
  });

  test("a call whose input has changed since an earlier execution is not made", async () => {
    const Stock = agent("stock", { capabilities: { take: { input: z.int(), output: z.void() } } });
    const taken: number[] = [];
    const { mesh, run } = await hosted(
      async ({ attempt, post }) => {
        await post("/calls", { agent: "stock", capability: "take", input: attempt });
        if (attempt === 1) throw new Error("crashed");
        return { output: "done" };
      },
      { calls: [Stock] },
    );
    await mesh.host(Stock, { take: (count) => void taken.push(count) });
    await expect(run()).rejects.toThrow("its content differs");
    expect(taken).toEqual([1]);
  });
});
