import {
  chmodSync,
  chownSync,
  cpSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { agent, role } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { z } from "zod";
import { silent } from "../../../../test/support/mesh.ts";
import { startSecured, type SecuredMesh } from "../../../../test/support/secured.ts";
import { Authority } from "./authority.ts";
import { Steward } from "./steward.ts";

const Echo = agent("echo", { capabilities: { say: { input: z.string(), output: z.string() } } });
const roles = [
  role("host", { hosts: [Echo] }),
  role("caller", { calls: [Echo] }),
  role("idle", {}),
];
const refused = { code: "UNAUTHORIZED" };
const home = mkdtempSync(join(tmpdir(), "plexus-authority-"));
const init = (name: string) => Authority.init(join(home, name), { mesh: "m", roles });
afterAll(() => rmSync(home, { recursive: true }));

describe("an authority's folder", () => {
  test("is closed to other users and to git, but for a configuration without secrets", async () => {
    const { folder } = await init("modes");
    const files = [".", ...readdirSync(folder.path, { recursive: true, encoding: "utf8" })];
    const open = files.filter((file) => statSync(folder.pathOf(file)).mode & 0o077);
    expect(open.filter((file) => file !== "broker.conf")).toEqual([]);
    expect(readFileSync(folder.pathOf("broker.conf"), "utf8")).not.toMatch(/\bS[A-Z2-7]{57}\b/);
    expect(readFileSync(folder.pathOf(".gitignore"), "utf8")).toBe("*\n");
  });

  test("renews credentials with the owner and the mode that their file has", async () => {
    const authority = await init("access");
    const file = await authority.issue("worker", "idle");
    if (process.getuid?.() === 0) chownSync(file, 1234, 2345);
    chmodSync(file, 0o640);
    const { uid, gid, mode, ino } = statSync(file);
    await authority.issue("worker", "idle");
    expect(statSync(file)).toMatchObject({ uid, gid, mode });
    expect(statSync(file).ino).not.toBe(ino);
  });

  test("is made once, and not among other files", async () => {
    const made = await Promise.allSettled([init("once"), init("once")]);
    expect(made.map(({ status }) => status).toSorted()).toEqual(["fulfilled", "rejected"]);
    await expect(init(".")).rejects.toThrow("a folder of its own");
  });

  test("lets a change wait for the one before it", async () => {
    const authority = await init("lock");
    const lock = await authority.folder.lock();
    const state = authority.folder.load();
    const issued = authority.issue("late", "idle");
    await new Promise((resolve) => setTimeout(resolve, 50));
    authority.folder.save(state);
    lock[Symbol.dispose]();
    expect(await issued).toBe(authority.fileOf("late"));
  });

  test("stays as it is when a request makes no sense", async () => {
    const authority = await init("bad");
    const out = await authority.issue("ada", "caller");
    const file = authority.folder.pathOf("authority.json");
    const before = readFileSync(file, "utf8");
    for (const name of ["../x", "*", "a.b", ""])
      await expect(authority.issue(name, "caller")).rejects.toThrow("Principal");
    await expect(authority.issue("bob", "caler")).rejects.toThrow("caller");
    await expect(authority.issue("ada", "host")).rejects.toThrow("Revoke it first");
    await expect(authority.issue("bob", "host", { out })).rejects.toThrow("the file of ada");
    await expect(authority.issue("bob", "host", { out: file })).rejects.toThrow("no credentials");
    await expect(authority.removeRole("caller")).rejects.toThrow("ada");
    await expect(authority.revoke("authority")).rejects.toThrow("rotate");
    expect(readFileSync(file, "utf8")).toBe(before);
    writeFileSync(file, before.slice(0, 200));
    await expect(authority.revoke("ada")).rejects.toThrow("is damaged");
  });
});

describe.each([false, true])("a secured broker (cluster: %s)", (cluster) => {
  let secured: SecuredMesh;
  const visit = async (creds: string, servers = secured.url) =>
    (await connect({ servers, creds, log: silent })).close();
  beforeAll(async () => {
    secured = await startSecured(roles, { cluster, log: silent });
    await (await secured.join("echo", "host")).host(Echo, { say: (text) => text });
  });
  afterAll(() => secured[Symbol.asyncDispose]());

  test("gives a running process what is added to its role", async () => {
    const echo = (await secured.join("ada", "idle")).get(Echo);
    await expect(echo.say("hi")).rejects.toMatchObject(refused);
    await secured.authority.setRoles([role("idle", { calls: [Echo] })]);
    expect((await secured.push()).servers).toHaveLength(secured.brokers.length);
    await expect.poll(() => echo.say("hi")).toBe("hi");
  });

  test("names who still uses a role's old key, and refuses that key once it is retired", async () => {
    const key = { kind: "role", name: "caller" } as const;
    const file = await secured.issue("slow", "caller");
    const old = readFileSync(file, "utf8");
    const slow = await connect({ servers: secured.url, creds: old, log: silent });
    await secured.authority.rotate(key);
    await expect(secured.authority.retire(key)).rejects.toThrow("not written yet");
    expect((await secured.push()).files).toEqual([file]);
    await expect(secured.steward.untilUnused(key, 0)).rejects.toThrow("old credentials: slow");
    await slow.close();
    await secured.authority.retire(key);
    await secured.push();
    await expect(visit(old)).rejects.toMatchObject(refused);
    await visit(file);
  });

  test("refuses a revoked principal, whatever an earlier copy of the authority pushes", async () => {
    const creds = await secured.issue("eve", "caller");
    await visit(creds);
    const copy = join(home, `copy-${cluster}`);
    cpSync(secured.authority.folder.path, copy, { recursive: true });
    await secured.authority.revoke("eve");
    await secured.push();
    await using stale = new Steward(new Authority(copy), { servers: secured.url });
    await expect(stale.push()).rejects.toMatchObject({ code: "CONFLICT" });
    if (!cluster) await secured.brokers[0]!.restart();
    for (const { url } of secured.brokers)
      await expect(visit(creds, url)).rejects.toMatchObject(refused);
    await expect.poll(async () => visit(await secured.issue("eve", "caller"))).toBeUndefined();
  });
});
