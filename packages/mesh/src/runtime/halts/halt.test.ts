import { connect as connectNats } from "@nats-io/transport-node";
import { agent, entity, topic } from "@plexus/core";
import { startBroker } from "@plexus/testing";
import { describe, expect, test, vi } from "vitest";
import { z } from "zod";
import { fired, gate, meshName, silent, useMeshes } from "../../../../../test/support/mesh.ts";
import { sized } from "../../../../../test/support/size.ts";
import type { Context, TaskContext } from "../handler-context.ts";
import { connect, type Mesh } from "../../mesh.ts";

const meshes = useMeshes();

const number = z.number();
const Desk = agent("desk", {
  capabilities: {
    quote: { input: number, output: number },
    trade: { input: number, output: number },
    settle: { input: number, output: number, durable: { retry: { attempts: 1 } } },
  },
});
type Trade = (n: number, context: Context) => number | Promise<number>;
type Settle = (n: number, context: TaskContext) => number | Promise<number>;
const echo = (n: number): number => n;
const handlers = ({ trade = echo, settle = echo }: { trade?: Trade; settle?: Settle }) => ({
  quote: echo,
  trade,
  settle,
});
const soon = { timeout: sized(15_000, 1_000), interval: 5 };
const obeys = (mesh: Mesh) => expect.poll(() => mesh.halts(), soon).toHaveLength(1);
const nap = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

describe("while a capability is halted", () => {
  test("calls are refused at once, with who halted it and why, until it is resumed", async () => {
    const [host, client, operator] = await Promise.all([
      meshes.join(),
      meshes.join(),
      meshes.join(),
    ]);
    await host.host(Desk, handlers({}));
    await client.agents.waitFor(Desk);
    const halted = await operator.halt("desk.trade", { by: "ada", reason: "it buys too much" });
    await expect.poll(() => client.halts(), soon).toEqual([halted]);
    await expect(client.get(Desk).trade(1)).rejects.toMatchObject({
      code: "HALTED",
      retryable: true,
      message: expect.stringMatching(/^desk\.trade .*ada halted desk\.trade at .*too much$/),
      details: { agent: "desk", capability: "trade", by: "ada", at: halted.at },
    });
    expect(await client.get(Desk).quote(1)).toBe(1);
    expect(await operator.resume("desk.trade")).toEqual(halted);
    await expect.poll(() => client.halts(), soon).toEqual([]);
    expect(await client.get(Desk).trade(1)).toBe(1);
    expect(await operator.resume("desk.trade")).toBeUndefined();
  });

  test("handlers that run are canceled, and their callers told at once", async () => {
    const host = await meshes.join();
    const begun = gate();
    let reason: unknown;
    const trade: Trade = async (_, { signal }) => {
      begun.open();
      reason = await fired(signal);
      return new Promise(() => {});
    };
    await host.host(Desk, handlers({ trade }));
    const call = host.get(Desk).trade(1);
    call.catch(() => undefined);
    await begun.opened;
    await host.halt("*");
    await expect(call).rejects.toMatchObject({ code: "HALTED", retryable: false }); // it had begun
    expect(reason).toMatchObject({ code: "HALTED" });
  });

  test("tasks are kept, also those that ran, and executed once it is resumed", async () => {
    const [host, client] = await Promise.all([meshes.join(), meshes.join()]);
    const begun = gate();
    const attempts: number[] = [];
    let paid = 0;
    let halted = true;
    const settle: Settle = async (n, context) => {
      attempts.push(context.attempt);
      await context.effect("pay", () => ++paid);
      begun.open();
      if (halted) throw await fired(context.signal);
      return n;
    };
    await host.host(Desk, handlers({ settle }));
    const running = await client.submit(Desk, "settle", 1);
    await begun.opened;
    await client.halt(Desk);
    await obeys(host);
    const waiting = await client.submit(Desk, "settle", 2);
    await nap(200);
    expect(attempts).toEqual([1]);
    halted = false;
    await client.resume(Desk);
    expect(await Promise.all([running.result(), waiting.result()])).toEqual([1, 2]);
    expect(attempts).toEqual([1, 1, 1]);
    expect(paid).toBe(2);
  });

  test("with `finish`, what runs comes to its end and nothing new begins", async () => {
    const [host, client] = await Promise.all([meshes.join(), meshes.join()]);
    let begun = 0;
    const end = gate();
    const settle: Settle = async (n, { signal }) => {
      begun++;
      await end.opened;
      return signal.aborted ? -1 : n;
    };
    await host.host(Desk, handlers({ settle, trade: settle as Trade }));
    const task = await client.submit(Desk, "settle", 1);
    const call = client.get(Desk).trade(2);
    await expect.poll(() => begun).toBe(2);
    await client.halt(Desk, { finish: true });
    await obeys(host);
    const next = await client.submit(Desk, "settle", 3);
    await expect(client.get(Desk).quote(1)).rejects.toMatchObject({ code: "HALTED" });
    end.open();
    expect(await Promise.all([task.result(), call])).toEqual([1, 2]);
    await nap(100);
    expect(await next.status()).toMatchObject({ state: "submitted" });
    await client.resume(Desk);
    expect(await next.result()).toBe(3);
  });

  test("a host that joins later begins nothing", async () => {
    const [operator, client] = await Promise.all([meshes.join(), meshes.join()]);
    await operator.halt(Desk);
    const task = await client.submit(Desk, "settle", 1);
    const late = await meshes.join();
    let executed = 0;
    await late.host(Desk, handlers({ settle: (n) => ((executed += 1), n) }));
    await client.agents.waitFor(Desk);
    await expect(late.get(Desk).trade(1)).rejects.toMatchObject({ code: "HALTED" });
    await nap(100);
    expect(executed).toBe(0);
    await operator.resume(Desk);
    expect(await task.result()).toBe(1);
  });
});

describe("a halt", () => {
  test("survives the broker's restart, whether anybody remembers it or not", async () => {
    await using broker = await startBroker();
    const options = { servers: broker.url, mesh: meshName(), http: false, log: silent } as const;
    {
      await using operator = await connect(options);
      await using host = await connect(options);
      await host.host(Desk, handlers({}));
      await operator.halt("desk.trade", { reason: "stay" });
      await broker.restart();
      await expect.poll(() => host.connected).toBe(true);
      await using late = await connect(options);
      await expect.poll(() => late.halts(), soon).toMatchObject([{ reason: "stay" }]);
    }
    await broker.restart();
    await using first = await connect(options);
    expect(first.halts()).toMatchObject([{ agent: "desk", capability: "trade", reason: "stay" }]);
    await first.resume("desk.trade");
    await broker.restart();
    await using second = await connect(options);
    expect(second.halts()).toEqual([]);
  });

  test("of several at a time none is lost", async () => {
    const operators = await Promise.all([meshes.join(), meshes.join(), meshes.join()]);
    await Promise.all(
      operators.flatMap((one, i) => [one.halt(`a${i}`), one.halt(`b${i}.c`), one.halt(`c${i}`)]),
    );
    for (const one of operators) await expect.poll(() => one.halts().length, soon).toBe(9);
  });

  test("of nothing that can be named is refused", async () => {
    const mesh = await meshes.join();
    const nothing = undefined as unknown as string;
    await expect(mesh.halt(nothing)).rejects.toMatchObject({ code: "INVALID_INPUT" });
    await expect(mesh.halt("a.b.c")).rejects.toMatchObject({ code: "INVALID_CONTRACT" });
    await expect(mesh.halt("a", { reason: "" })).rejects.toMatchObject({ code: "INVALID_INPUT" });
    expect(mesh.halts()).toEqual([]);
  });
});

const Account = entity("account", {
  partitions: 2,
  state: number,
  initial: 0,
  events: { moved: number },
  fold: { moved: (sum, by) => sum + by },
  commands: { move: { input: number, output: number }, read: { input: z.void(), output: number } },
});

describe("while an entity is halted", () => {
  test("commands are refused, durable ones kept, and those that run executed again", async () => {
    const [host, client] = await Promise.all([meshes.join(), meshes.join()]);
    const begun = gate();
    const executed: number[] = [];
    let halted = true;
    await host.host(Account, {
      move: async (by, context) => {
        executed.push(by);
        context.emit("moved", by);
        begun.open();
        if (halted) throw await fired(context.signal);
        return context.state;
      },
      read: (_, { state }) => state,
    });
    const ada = client.get(Account, "ada");
    const running = await ada.move.send(1);
    await begun.opened;
    await client.halt(Account);
    await obeys(host);
    const waiting = await ada.move.send(10);
    await expect(client.get(Account, "bob").read()).rejects.toMatchObject({ code: "HALTED" });
    await nap(150);
    expect(executed).toEqual([1]);
    halted = false;
    await client.resume(Account);
    expect(await Promise.all([running.result(), waiting.result()])).toEqual([1, 11]);
    expect(await ada.read()).toBe(11);
    expect(executed).toEqual([1, 1, 10]);
  });

  test("a durable command that calls something halted waits for that", async () => {
    const host = await meshes.join();
    await host.host(Desk, handlers({}));
    const asked = gate();
    await host.host(Account, {
      move: async (by, context) => {
        asked.open();
        context.emit("moved", await host.get(Desk).trade(by));
        return context.state;
      },
      read: (_, { state }) => state,
    });
    await host.halt(Desk);
    const command = await host.get(Account, "ada").move.send(1);
    const random = vi.spyOn(Math, "random").mockReturnValue(0); // no pause between attempts
    await asked.opened;
    await nap(200);
    random.mockRestore();
    await host.resume(Desk);
    expect(await command.result()).toBe(1);
  });

  test("a direct command that runs is canceled, and leaves no record", async () => {
    const host = await meshes.join();
    const begun = gate();
    await host.host(Account, {
      move: async (by, context) => {
        context.emit("moved", by);
        begun.open();
        await fired(context.signal);
        return by;
      },
      read: (_, { state }) => state,
    });
    const ada = host.get(Account, "ada");
    const move = ada.move(1);
    move.catch(() => undefined);
    await begun.opened;
    await host.halt("account.move");
    await expect(move).rejects.toMatchObject({ code: "HALTED" });
    expect(await ada.read()).toBe(0);
  });
});

describe("while an agent is halted, the events of its process", () => {
  test("wait if they are stored, and are handled in order, those that ran once more", async () => {
    const Trades = topic("trades", { schema: number, durable: { partitions: 1 } });
    const [host, client] = await Promise.all([meshes.join(), meshes.join()]);
    await host.host(Desk, handlers({}));
    const begun = gate();
    const named: number[] = [];
    const replayed: number[] = [];
    let halted = true;
    const subscription = await host.subscribe(
      Trades,
      async (n, { signal }) => {
        named.push(n);
        begun.open();
        if (halted) throw await fired(signal);
      },
      { name: "book" },
    );
    await host.subscribe(Trades, (n) => void replayed.push(n), { from: "all" });
    await client.publish(Trades, 1);
    await begun.opened;
    await expect.poll(() => replayed).toEqual([1]);
    await client.halt(Desk);
    await obeys(host);
    await client.publish(Trades, 2);
    await nap(150);
    expect([named, replayed]).toEqual([[1], [1]]);
    halted = false;
    await client.resume(Desk);
    await expect.poll(() => named, soon).toEqual([1, 1, 2]);
    await expect.poll(() => replayed, soon).toEqual([1, 2]);
    expect(subscription.lost).toBe(0);
  });

  test("wait when their handler calls something halted, and are not given up", async () => {
    const Orders = topic("orders", { schema: number, durable: { partitions: 1 } });
    const [host, clerk] = await Promise.all([meshes.join(), meshes.join()]);
    await host.host(Desk, handlers({}));
    await clerk.agents.waitFor(Desk);
    await clerk.halt(Desk);
    const traded: number[] = [];
    let tries = 0;
    const handle = async (n: number): Promise<void> => {
      tries++;
      traded.push(await clerk.get(Desk).trade(n));
    };
    await clerk.subscribe(Orders, handle, { name: "clerk", maxDeliveries: 1 });
    await clerk.publish(Orders, 1);
    await expect.poll(() => tries, soon).toBe(1);
    await nap(50);
    await clerk.resume(Desk);
    await expect.poll(() => traded, soon).toEqual([1]);
  });

  test("are lost if they are not stored, and counted", async () => {
    const Ticks = topic("ticks", { schema: number });
    const [host, client, other] = [await meshes.join(), await meshes.join(), await meshes.join()];
    await host.host(Desk, handlers({}));
    const [seen, elsewhere]: number[][] = [[], []];
    const subscription = await host.subscribe(Ticks, (n) => void seen!.push(n));
    await other.subscribe(Ticks, (n) => void elsewhere!.push(n));
    await client.halt(Desk);
    await obeys(host);
    await client.publish(Ticks, 1);
    await expect.poll(() => subscription.lost, soon).toBe(1);
    await client.resume(Desk);
    await expect.poll(() => host.halts().length, soon).toBe(0);
    await client.publish(Ticks, 2);
    await expect.poll(() => seen, soon).toEqual([2]);
    await expect.poll(() => elsewhere, soon).toEqual([1, 2]);
  });
});

test("a task whose handler calls something halted is put off, and no attempt of it counted", async () => {
  const Clerk = agent("clerk", {
    capabilities: { order: { input: number, output: number, durable: { retry: { attempts: 1 } } } },
  });
  const [host, clerk] = await Promise.all([meshes.join(), meshes.join()]);
  await host.host(Desk, handlers({}));
  await clerk.agents.waitFor(Desk);
  await clerk.halt(Desk);
  const asked = gate();
  const order: Settle = (n) => {
    asked.open();
    return clerk.get(Desk).trade(n);
  };
  await clerk.host(Clerk, { order });
  const task = await clerk.submit(Clerk, "order", 1);
  await asked.opened;
  await clerk.resume(Desk);
  expect(await task.result()).toBe(1);
  expect(await task.status()).toMatchObject({ state: "completed", attempt: 1 });
});

test("a halt takes no further stream where a mesh has its five", async () => {
  const APP = { jetstream: { max_streams: 6 }, users: [{ user: "app", password: "app" }] };
  await using broker = await startBroker({ config: { accounts: { APP }, no_auth_user: "app" } });
  await using mesh = await meshes.join({ servers: broker.url });
  await using nats = await connectNats({ servers: broker.url });
  const streams = async (): Promise<string[]> => {
    const answer = await nats.request("$JS.API.STREAM.NAMES", "{}");
    return answer.json<{ streams: string[] }>().streams;
  };
  expect(await streams()).toHaveLength(1);
  await mesh.halt("desk.trade");
  expect(await streams()).toHaveLength(2);
  await mesh.host(Desk, handlers({}));
  await mesh.resume("desk.trade");
  await mesh.halt("desk");
  expect(await streams()).toHaveLength(5);
});
