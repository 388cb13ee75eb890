import { MeshError, agent, entity } from "@plexus/core";
import { describe, expect, it, vi } from "vitest";
import { z } from "zod";
import { gate, silent, upTo, useMeshes } from "../../../../../../test/support/mesh.ts";
import { TrustedMesh } from "../../../../../../test/support/trusted.ts";
import type { Mesh } from "../../../mesh.ts";
import { sessionOf } from "../../../session-of.ts";
import { probeBroker } from "../../../transport/diagnosis/broker-probe.ts";
import { ask, askAt } from "../../../runtime/control/control-request.ts";
import { envelopeBytes } from "../../../runtime/stored-envelope.ts";
import { resultFields } from "../message.ts";

const meshes = useMeshes();
const isolated = () => meshes.join({ isolated: true });

const work = { input: z.string(), output: z.string(), durable: true } as const;
const Risk = agent("risk", { capabilities: { work } });
const Pay = agent("pay", { capabilities: { work } });
const Account = entity("account", {
  partitions: 2,
  state: z.number(),
  initial: 0,
  events: { moved: z.number() },
  fold: { moved: (now, cents) => now + cents },
  commands: { move: { input: z.number(), output: z.number() } },
});
const hostAccount = (mesh: Mesh) =>
  mesh.host(Account, {
    move: (cents, context) => {
      context.emit("moved", cents);
      return context.state;
    },
  });
const picky = {
  work(text: string): string {
    if (text === "bad") throw new MeshError("AGENT_FAILED", "Bad.", { retryable: false });
    return `did ${text}`;
  },
};
const refusal = (code: string, text: string) => ({ code, message: expect.stringContaining(text) });

describe("tasks of isolated agents", () => {
  it("are found, listed and retried by a process that knows only their ids", async () => {
    const [mesh, other] = await Promise.all([isolated(), isolated()]);
    const host = await mesh.host(Risk, picky);
    const good = await mesh.submit(Risk, "work", "a");
    await good.result();
    const bad = await mesh.submit(Risk, "work", "bad");
    await expect(bad.result()).rejects.toThrow("Bad.");
    const waiting = await mesh.submit(Pay, "work", "b", { tenant: "a.b" });
    await host.drain();

    expect(await other.tasks.get(good.id).result()).toBe("did a");
    const listed = await other.tasks.list();
    expect(listed.map((one) => `${one.agent} ${one.state}`)).toEqual([
      "risk completed",
      "risk failed",
      "pay submitted",
    ]);
    expect(await other.tasks.deadLetters.list()).toMatchObject([{ id: bad.id, agent: "risk" }]);
    await mesh.host(Risk, { work: () => "mended" });
    expect(await (await other.tasks.deadLetters.retry(bad.id)).result()).toBe("mended");
    await mesh.host(Pay, picky);
    expect((await Array.fromAsync(other.tasks.get(waiting.id).events())).at(-1)).toMatchObject({
      type: "finished",
    });
    await expect(other.tasks.get("0".repeat(26)).result()).rejects.toMatchObject({
      code: "NO_TASK",
    });
    await expect(other.tasks.get(good.id, { agent: "pay" }).status()).rejects.toMatchObject({
      code: "NO_TASK",
    });
    await expect(other.tasks.get(good.id, { agent: "*" }).status()).rejects.toThrow("not a name");
  });

  it("end once when cancellations and results race", async () => {
    const mesh = await isolated();
    const go = gate();
    await mesh.host(Risk, { work: () => go.opened.then(() => "done") });
    const tasks = await Promise.all(upTo(40).map(() => mesh.submit(Risk, "work", "")));
    const ends = tasks.map((task) => task.result().catch((error: MeshError) => error.code));
    const canceling = tasks.map((task) => task.cancel());
    go.open();
    const canceled = await Promise.all(canceling);
    expect(await Promise.all(ends)).toEqual(canceled.map((did) => (did ? "CANCELED" : "done")));
  });

  it("neither succeed nor lose their result by what is written as a cancellation", async () => {
    const [mesh, nats] = await Promise.all([isolated(), meshes.nats()]);
    await mesh.host(Risk, picky);
    const done = await mesh.submit(Risk, "work", "a");
    await done.result();
    const later = await mesh.submit(Risk, "work", "b", { delay: "1h" });
    for (const { id } of [done, later]) {
      const fields = resultFields(
        { id, client: "a", name: "risk.work" },
        "a-1",
        { value: "wrong" },
        1,
      );
      await nats.request(`${meshes.name}.of.risk.canceled.${id}`, envelopeBytes(fields));
    }
    expect(await mesh.tasks.get(done.id).result()).toBe("did a");
    await expect(mesh.tasks.get(later.id).result()).rejects.toMatchObject({ code: "CANCELED" });
    expect(await mesh.tasks.list()).toMatchObject([{ state: "completed" }, { state: "canceled" }]);
  });
});

describe("the control subject", () => {
  it.each(["is isolated", "has an identity"])(
    "of a host that %s neither drains nor tells a state",
    async (kind) => {
      await using trusted = new TrustedMesh(meshes.broker.url, { isolated: false });
      const mesh = await (kind === "is isolated" ? isolated() : trusted.join("ada"));
      const runtime = sessionOf(mesh).requireOpen();
      const hosts = [await hostAccount(mesh), await mesh.host(Risk, picky)];
      await mesh.get(Account, "a").move(3);
      await expect(
        ask(runtime, hosts[0]!.info.instance, "state", 5_000, ["a", Number.MAX_SAFE_INTEGER]),
      ).rejects.toMatchObject(refusal("UNAUTHORIZED", ".of.account.ctl.state.*"));
      expect(await mesh.entities.state("account", "a")).toMatchObject({ state: 3 });
      for (const { info } of hosts) {
        await expect(ask(runtime, info.instance, "drain", 5_000)).rejects.toMatchObject(
          refusal("UNAUTHORIZED", `.drain.${info.agent}.*`),
        );
        expect(await mesh.agents.inspect(info.instance)).toMatchObject({ draining: false });
        await mesh.agents.drain(info.instance);
      }
      await expect.poll(() => mesh.agents.list()).toEqual([]);
    },
  );

  it("of any other host drains it, as the subject for draining does", async () => {
    const mesh = await meshes.join();
    const runtime = sessionOf(mesh).requireOpen();
    const [one, other] = [await mesh.host(Risk, picky), await mesh.host(Risk, picky)];
    await ask(runtime, one.info.instance, "drain", 5_000);
    await askAt(
      runtime,
      { subject: runtime.subjects.drain("risk", other.info.instance) },
      "drain",
      5_000,
    );
    await expect.poll(() => mesh.agents.list()).toEqual([]);
  });
});

describe("turning isolation on", () => {
  it("is refused until the tasks are moved, with their results, effects and dead letters", async () => {
    const old = await meshes.join();
    const charge = vi.fn<() => string>(() => "charged");
    const host = await old.host(Risk, {
      work: async (text, context) =>
        picky.work(text === "bad" ? await context.effect("charge", charge).then(() => text) : text),
    });
    await (await old.submit(Risk, "work", "a", { key: "a" })).result();
    const bad = await old.submit(Risk, "work", "bad", { tenant: "bob" });
    await expect(bad.result()).rejects.toThrow("Bad.");
    const mesh = await isolated();
    const live = refusal("INVALID_CONTRACT", host.info.instance);
    await expect(mesh.isolate({ agents: ["risk"] })).rejects.toMatchObject(live);
    await expect(mesh.host(Risk, picky)).rejects.toMatchObject(live);
    await host.drain();
    await expect.poll(() => mesh.agents.list()).toEqual([]);
    const waiting = await old.submit(Risk, "work", "b", { tenant: "ada" });
    const later = await old.submit(Risk, "work", "c", { delay: "1h" });
    const { dueAt } = await later.status();
    const foreign = await old.submit(Pay, "work", "d");
    await expect(mesh.submit(Risk, "work", "e")).rejects.toThrow("mesh.isolate(");

    expect(await mesh.isolate({ agents: ["risk"] })).toEqual({
      tasks: 2,
      results: 2,
      effects: 1,
      dead: 1,
      commands: 0,
    });
    expect(await mesh.isolate({ agents: ["risk"] })).toMatchObject({ tasks: 0, results: 0 });
    expect(await old.tasks.ids(() => true)).toEqual([foreign.id]);
    await mesh.host(Risk, {
      work: (text, context) => (text === "bad" ? context.effect("charge", charge) : "new"),
    });
    expect(await (await mesh.submit(Risk, "work", "a", { key: "a" })).result()).toBe("did a");
    expect(await mesh.tasks.get(waiting.id).result()).toBe("new");
    expect(await mesh.tasks.get(later.id).status()).toMatchObject({ dueAt });
    expect(await (await mesh.tasks.deadLetters.retry(bad.id)).result()).toBe("charged");
    expect(charge).toHaveBeenCalledOnce();
    await expect(old.submit(Risk, "work", "f")).rejects.toThrow("PLEXUS_ISOLATED");
  });

  it("leaves a task where it is until a signed mesh believes it", async () => {
    await using trusted = new TrustedMesh(meshes.broker.url, {
      protection: "signed",
      isolated: true,
    });
    const { id } = await (await trusted.connect()).submit(Risk, "work", "a");
    const strict = await trusted.join("strict");
    await expect(strict.isolate({ agents: ["risk"] })).rejects.toMatchObject(
      refusal("UNTRUSTED", "--unsigned-until"),
    );
    const unfinished = refusal("INVALID_CONTRACT", "is not finished");
    await expect(strict.host(Risk, picky)).rejects.toMatchObject(unfinished);
    await expect(strict.submit(Risk, "work", "b")).rejects.toMatchObject(unfinished);
    trusted.authority.configure({ unsignedUntil: Date.now() }, 0);
    const mesh = await trusted.join("admin");
    await mesh.isolate({ agents: ["risk"] });
    await mesh.host(Risk, { work: (_, { principal }) => `from ${principal ?? "a stranger"}` });
    expect(await mesh.tasks.get(id).result()).toBe("from a stranger");
  });

  it.each([false, true])(
    "or off never restarts an entity empty (it was isolated: %s)",
    async (was) => {
      const [first, other] = [
        await meshes.join({ isolated: was }),
        await meshes.join({ isolated: !was }),
      ];
      const host = await hostAccount(first);
      await first.get(Account, "a").move(5);
      await host.drain();
      const refused = refusal("INVALID_CONTRACT", "history of account");
      await expect(hostAccount(other)).rejects.toMatchObject(refused);
      await expect(other.entities.history("account", "a").next()).rejects.toMatchObject(refused);
      const right = await meshes.join({ isolated: { except: was ? [] : ["account"] } });
      await hostAccount(right);
      expect(await right.get(Account, "a").move(1)).toBe(6);
      const sum = await right.project(Account, {
        name: "sum",
        initial: 0,
        on: { moved: (all, { data }) => all + data },
      });
      await sum.caughtUp;
      expect(sum.state).toBe(6);
    },
  );

  it("tells of work that a process has left in the shared streams, and moves it", async () => {
    const warn = vi.fn<(...told: unknown[]) => void>();
    const mesh = await meshes.join({ isolated: true, log: { ...silent, warn } });
    const names = { agents: ["risk"], entities: ["account"] };
    await mesh.isolate(names);
    const old = await meshes.join();
    const { id } = await old.submit(Risk, "work", "a");
    await old.get(Account, "a").move.send(7);
    await Promise.all([mesh.host(Risk, picky), hostAccount(mesh)]);
    await expect
      .poll(() => warn.mock.calls.filter(([, text]) => /shared stream/.test(String(text))))
      .toHaveLength(2);
    const { jetstream } = await probeBroker({
      servers: [meshes.broker.url],
      mesh: meshes.name,
      timeoutMs: 5_000,
    });
    expect(jetstream).toMatchObject({ strays: ["account", "risk"] });
    await mesh.isolate(names);
    expect(await mesh.tasks.get(id).result()).toBe("did a");
    await expect.poll(() => mesh.get(Account, "a").move(0)).toBe(7);
  });

  it("takes only names for exceptions", async () => {
    await expect(meshes.join({ isolated: { except: ["a.>"] } })).rejects.toMatchObject({
      code: "INVALID_INPUT",
    });
  });
});
