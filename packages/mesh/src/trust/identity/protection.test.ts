import { mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { MeshError, agent, entity, journal, state, topic } from "@plexus/core";
import { afterAll, describe, expect, it, onTestFinished } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../../../../test/support/mesh.ts";
import { scaled } from "../../../../../test/support/time.ts";
import { TrustedMesh, rejections } from "../../../../../test/support/trusted.ts";
import type { Context, Mesh } from "../../index.ts";

const storeDir = mkdtempSync(join(tmpdir(), "plexus-trust-"));
afterAll(() => rmSync(storeDir, { recursive: true }));
const meshes = useMeshes({ storeDir });
const text = { input: z.string(), output: z.string() };
const Clerk = agent("clerk", {
  capabilities: {
    who: text,
    spell: { ...text, stream: z.string() },
    file: { ...text, durable: { retry: { attempts: 2 } } },
  },
});
const Case = entity("case", {
  partitions: 1,
  state: z.string(),
  initial: "",
  events: { noted: z.string() },
  fold: { noted: (all, one) => all + one },
  commands: { note: text },
});
const News = topic("news", { schema: z.string() });
const Minutes = topic("minutes", { schema: z.string(), durable: true });
const Diary = journal("diary", { events: { wrote: z.string() } });
const Notes = state("notes", { schema: z.string() });
const by = (input: string, { principal }: Context): string => `${input} by ${principal}`;

const hostClerk = (mesh: Mesh) =>
  mesh.host(Clerk, {
    who: by,
    async *spell(input) {
      yield input;
      return input;
    },
    async file(input, context) {
      await context.effect("copy", () => input);
      context.progress(0.5, input);
      const fails =
        input.startsWith("never") || (input.startsWith("twice") && context.attempt === 1);
      if (fails) throw new MeshError("AGENT_FAILED", input, { retryable: true });
      return by(input, context);
    },
  });

/** Sends a text by every way that a mesh has, as ada. */
async function useEverything(host: Mesh, ada: Mesh, word: string): Promise<void> {
  const signed = `${word} by ada`;
  await hostClerk(host);
  await host.host(Case, {
    note: (input, context) => (context.emit("noted", input), by(input, context)),
  });
  const heard: string[] = [];
  const hear = (value: string, context: Context): void => void heard.push(by(value, context));
  await host.subscribe(News, hear);
  await host.subscribe(Minutes, hear, { name: "reader" });
  await ada.agents.waitFor(Clerk);
  expect(await ada.get(Clerk).who(word)).toBe(signed);
  expect(await Array.fromAsync(ada.get(Clerk).spell.stream(word))).toEqual([word]);
  const [twice, never] = await Promise.all(
    ["twice", "never"].map((how) => ada.submit(Clerk, "file", `${how} ${word}`)),
  );
  expect(await twice!.result()).toBe(`twice ${signed}`);
  await expect(never!.result()).rejects.toThrow(word);
  expect(JSON.stringify(await ada.tasks.deadLetters.list())).toContain(word);
  expect(await ada.get(Case, "1").note(word)).toBe(signed);
  expect(await (await ada.get(Case, "1").note.send(word)).result()).toBe(signed);
  await ada.publish(News, word);
  await ada.publish(Minutes, word);
  await expect.poll(() => heard).toEqual([signed, signed]);
  await ada.journal(Diary).append("1", { type: "wrote", data: word });
  expect(await diaryOf(host)).toEqual([word]);
  await ada.state(Notes).set("1", word);
  expect((await host.state(Notes).get("1"))?.value).toBe(word);
  await ada.bucket("box").put("1", word);
  expect((await host.bucket("box").get("1"))?.value).toBe(word);
  expect([await rejections(host), await rejections(ada)]).toEqual([{}, {}]);
}

const diaryOf = (mesh: Mesh): Promise<string[]> =>
  Array.fromAsync(mesh.journal(Diary).read(), ({ data }) => data);

/** The subjects on which a word passes in the clear. */
async function eavesdrop(word: string): Promise<() => Promise<string[]>> {
  const nats = await meshes.nats();
  const subjects: string[] = [];
  nats.subscribe(">", {
    callback: (_, message) => {
      if (`${message.string()}${[...(message.headers ?? [])].join()}`.includes(word))
        subjects.push(message.subject);
    },
  });
  await nats.flush();
  return () => nats.flush().then(() => subjects);
}

function isOnDisk(word: string): boolean {
  const entries = readdirSync(storeDir, { recursive: true, withFileTypes: true });
  const blocks = entries.filter(({ name }) => name.endsWith(".blk"));
  return blocks.some(({ parentPath, name }) => readFileSync(join(parentPath, name)).includes(word));
}

describe("a mesh whose processes have identities", () => {
  it.each([
    ["signed", true, true],
    ["confidential", true, false],
    ["confidential", false, false],
  ] as const)(
    "proves each sender when %s, isolated: %s; the broker can read: %s",
    async (protection, isolated, readable) => {
      await using trusted = new TrustedMesh(meshes.broker.url, { protection, isolated });
      const word = `secret${protection}${isolated}`;
      const overheard = await eavesdrop(word);
      const [host, ada] = [await trusted.join("host"), await trusted.join("ada")];
      const tapped: unknown[] = [];
      onTestFinished(host.tap(({ name, value }) => void (name === "who" && tapped.push(value))));
      await useEverything(host, ada, word);
      expect(tapped).toContain(word);
      expect([(await overheard()).length > 0, isOnDisk(word)]).toEqual([readable, readable]);
    },
  );

  it("protects one contract, and leaves the others to processes without an identity", async () => {
    const Salaries = topic("salaries", { schema: z.string(), protection: "confidential" });
    const scopes = { "topic:salaries": "confidential" } as const;
    await using trusted = new TrustedMesh(meshes.broker.url, {
      protection: "none",
      isolated: false,
      scopes,
    });
    const pay = "what a clerk earns"; // a short word turns up in the broker's random ids
    const overheard = await eavesdrop(pay);
    const [host, plain] = [await trusted.join("host"), await trusted.connect({ name: "ada" })];
    await hostClerk(host);
    await host.publish(Salaries, pay);
    await host.publish(News, pay);
    await plain.agents.waitFor(Clerk);
    expect(await plain.get(Clerk).who("it")).toBe("it by undefined");
    expect(await overheard()).toEqual([`${trusted.name}.evt.news`]);
    await expect(plain.subscribe(Salaries, () => undefined)).rejects.toThrow(
      /confidential.*no identity/,
    );
    await expect(plain.publish(Salaries, pay)).rejects.toThrow(/confidential.*no identity/);
    const Unknown = state("unknown", { schema: z.string(), protection: "signed" });
    expect(() => host.state(Unknown)).toThrow(/key directory says none/);
  });

  it("tells a caller without an identity why it is refused", async () => {
    await using trusted = new TrustedMesh(meshes.broker.url);
    const host = await trusted.join("host");
    await hostClerk(host);
    const plain = await trusted.connect();
    await expect(plain.get(Clerk).who("it")).rejects.toMatchObject({
      code: "UNTRUSTED",
      details: { reason: "unsigned" },
    });
    await host.state(Notes).set("1", "a");
    await expect(plain.state(Notes).get("1")).rejects.toThrow(/no identity/);
  });

  it("keeps a role from what the broker would let it read or send", async () => {
    const roles = { guest: { "topic:news": "read" } } as const;
    await using trusted = new TrustedMesh(meshes.broker.url, { protection: "confidential", roles });
    const host = await trusted.join("host");
    await hostClerk(host);
    await host.state(Notes).set("1", "a");
    await host.journal(Diary).append("1", { type: "wrote", data: "a" });
    const guest = await trusted.join("guest", "guest");
    const refused = { code: "UNAUTHORIZED" };
    await expect(guest.get(Clerk).who("it")).rejects.toMatchObject(refused);
    await expect(guest.publish(News, "it")).rejects.toMatchObject(refused);
    await expect(guest.bucket("box").put("1", "it")).rejects.toMatchObject(refused);
    await expect(guest.state(Notes).get("1")).rejects.toThrow(/no key/);
    await expect(diaryOf(guest)).rejects.toThrow(/no key/);
  });

  it("reads what was stored before signatures, in earlier epochs, and by keys that have ended", async () => {
    await using trusted = new TrustedMesh(meshes.broker.url, { protection: "none" });
    const { authority } = trusted;
    const ada = await trusted.join("ada");
    const write = async (data: string): Promise<string> => {
      await trusted.push();
      await ada.journal(Diary).append("1", { type: "wrote", data });
      await ada.state(Notes).set(data, data);
      return (await ada.submit(Clerk, "file", data)).id;
    };
    const ids = [await write("plain")];
    authority.configure({ protection: "confidential" }, 50);
    ids.push(await write("first"));
    authority.rotateEpoch(0);
    ids.push(await write("second"));
    authority.revoke("ada");
    await trusted.push();
    await expect(ada.state(Notes).set("late", "late")).rejects.toThrow(/ada is revoked/);
    authority.rotateEpoch(0);
    authority.rotateRoot();
    authority.retireRoots();

    const later = await trusted.join("later");
    await hostClerk(later);
    expect(await diaryOf(later)).toEqual(["plain", "first", "second"]);
    expect((await later.state(Notes).get("first"))?.value).toBe("first");
    const results = await Promise.all(ids.map((id) => later.tasks.get(id).result()));
    expect(results).toEqual(["plain by undefined", "first by ada", "second by ada"]);
  });

  it("keeps a task of a role that its host does not know yet, until it does", async () => {
    const Quick = agent("quick", {
      capabilities: { run: { ...text, durable: { ackWait: scaled(1_000) } } },
    });
    await using trusted = new TrustedMesh(meshes.broker.url);
    const host = await trusted.join("host");
    await host.host(Quick, { run: by });
    const { roles } = trusted.authority.policy;
    trusted.authority.configure({ roles: { ...roles, newer: { "agent:quick": "write" } } });
    const task = await (await trusted.join("ada", "newer")).submit(Quick, "run", "it");
    await expect.poll(() => rejections(host)).toHaveProperty("forbidden");
    await trusted.push();
    expect(await task.result()).toBe("it by ada");
  });

  it("takes a renewed identity from its file, and refuses one that cannot be used", async () => {
    await using trusted = new TrustedMesh(meshes.broker.url);
    const { authority } = trusted;
    const folder = mkdtempSync(join(tmpdir(), "plexus-identity-"));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    const identity = join(folder, "ada");
    const first = authority.issue("ada", "all", Date.now() + 600_000);
    writeFileSync(identity, `\ufeff${first.replaceAll("\n", "\r\n")}`);
    const ada = await trusted.connect({ identity });
    writeFileSync(identity, authority.issue("ada", "all"));
    await expect
      .poll(() => ada.principal)
      .toEqual({ name: "ada", role: "all", expiresAt: undefined });
    authority.retireKeys("ada");
    await trusted.push();
    await ada.state(Notes).set("1", "a");

    await expect(trusted.connect({ identity: first })).rejects.toThrow(/revoked or retired/);
    await expect(trusted.join("bob", "all", Date.now() - 1)).rejects.toThrow(/has expired/);
    await expect(trusted.connect({ identity: first.slice(0, 400) })).rejects.toThrow(/damaged/);
    await expect(trusted.connect({ identity, mesh: "other" })).rejects.toThrow(/is for mesh/);
  });
});
