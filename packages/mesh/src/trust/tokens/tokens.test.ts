import { jetstreamManager } from "@nats-io/jetstream";
import { decodePayload, encodePayload, sleep } from "@plexus/core";
import { expect, test } from "vitest";
import { silent, upTo, useMeshes } from "../../../../../test/support/mesh.ts";

const meshes = useMeshes();
const ada = { subject: "ada", scopes: ["call:analyst.*", "read:fills"] };
const refusal = (token: string) => ({ code: "UNAUTHORIZED", details: { token } });
const altered = (text: string) => text.slice(0, -1) + (text.endsWith("A") ? "B" : "A");
const streams = async () => (await jetstreamManager(await meshes.nats())).streams;
const stream = () => `KV_${meshes.name}-+tokens`;

test("a token holds in every process, for its scopes, until the moment of its revocation", async () => {
  const [{ tokens: here }, { tokens: there }] = [await meshes.join(), await meshes.join()];
  const { token, refreshToken, ...session } = await here.issue(ada);
  expect(await there.verify(token, { scopes: ["call:analyst.score"] })).toEqual(session);
  expect(await there.list()).toEqual([session]);
  for (const scope of ["call:analysts.score", "call:*", "*", "read:fills.all"]) {
    await expect(there.verify(token, { scopes: [scope] })).rejects.toMatchObject(refusal("scope"));
  }
  expect(await here.revoke(session.id)).toEqual([session.id]);
  await expect(there.verify(token)).rejects.toMatchObject(refusal("invalid"));
  await expect(there.refresh(refreshToken)).rejects.toMatchObject(refusal("invalid"));
  expect(await here.revoke(session.id)).toEqual([]);
});

test("a session keeps its tenant over a refresh, and its tokens are void without the tenant", async () => {
  const { tokens } = await meshes.join();
  const first = await tokens.issue({ ...ada, tenant: "acme" });
  const { id, token, refreshToken } = await tokens.refresh(first.refreshToken);
  expect(await tokens.verify(token)).toMatchObject({ subject: "ada", tenant: "acme" });
  for (const tenant of ["", "a/b", null as never]) {
    await expect(tokens.issue({ ...ada, tenant })).rejects.toMatchObject({ code: "INVALID_INPUT" });
  }

  // The record as a release without tenants reads it.
  const nats = await meshes.nats();
  const key = `$KV.${meshes.name}-+tokens.${id.slice(0, 4)}`;
  const stored = await (await streams()).getMessage(stream(), { last_by_subj: key });
  const { tenant: _, ...record } = decodePayload(stored!.data) as Record<string, unknown>;
  await nats.request(key, encodePayload(record).slice());
  expect(await tokens.list()).toMatchObject([{ id }]);
  await expect(tokens.verify(token)).rejects.toMatchObject(refusal("invalid"));
  await expect(tokens.refresh(refreshToken)).rejects.toMatchObject(refusal("invalid"));
});

test("what is no token of the session is refused, and does not end it", async () => {
  const { tokens } = await meshes.join();
  const { id, token, refreshToken } = await tokens.issue(ada);
  for (const wrong of [
    "",
    id,
    altered(token),
    altered(refreshToken),
    `${token}\n`,
    null as never,
  ]) {
    await expect(tokens.verify(wrong)).rejects.toMatchObject(refusal("invalid"));
    await expect(tokens.refresh(wrong)).rejects.toMatchObject(refusal("invalid"));
  }
  await expect(tokens.verify(refreshToken)).rejects.toMatchObject(refusal("invalid"));
  await expect(tokens.refresh(token)).rejects.toMatchObject(refusal("invalid"));
  expect(await tokens.verify(token)).toMatchObject(ada);
});

test("a refresh replaces both tokens and only narrows; any earlier refresh token ends the session", async () => {
  const { tokens } = await meshes.join();
  const first = await tokens.issue(ada);
  const second = await tokens.refresh(first.refreshToken, { scopes: ["call:analyst.score"] });
  await expect(tokens.verify(first.token)).rejects.toMatchObject(refusal("invalid"));
  await expect(tokens.refresh(second.refreshToken, ada)).rejects.toMatchObject(refusal("scope"));
  const third = await tokens.refresh(second.refreshToken);
  expect(await tokens.verify(third.token)).toMatchObject({
    scopes: ["call:analyst.score"],
    endsAt: first.endsAt,
  });
  await expect(tokens.refresh(first.refreshToken)).rejects.toMatchObject(refusal("reused"));
  await expect(tokens.verify(third.token)).rejects.toMatchObject(refusal("invalid"));
});

test("of refreshes at the same time one succeeds, and none undoes a revocation", async () => {
  const { tokens } = await meshes.join();
  const [one, other] = [await tokens.issue(ada), await tokens.issue(ada)];
  const all = await Promise.allSettled(upTo(8).map(() => tokens.refresh(one.refreshToken)));
  expect(all.filter(({ status }) => status === "fulfilled")).toHaveLength(1);
  await Promise.allSettled([tokens.refresh(other.refreshToken), tokens.revoke(other.id)]);
  expect(await tokens.list()).toEqual([]);
});

test("a token expires, and is refreshed only while its session lasts", async () => {
  const { tokens } = await meshes.join();
  const short = await tokens.issue({ ...ada, ttl: 1 });
  const over = await tokens.issue({ ...ada, lifetime: 1 });
  await sleep(5);
  await expect(tokens.verify(short.token)).rejects.toMatchObject(refusal("expired"));
  await expect(tokens.verify(over.token)).rejects.toMatchObject(refusal("ended"));
  await expect(tokens.refresh(over.refreshToken)).rejects.toMatchObject(refusal("ended"));
  expect((await tokens.refresh(short.refreshToken)).expiresAt).toBeGreaterThan(short.expiresAt);
});

test("many sessions begin at once, and those of one subject end together", async () => {
  const { tokens } = await meshes.join();
  await Promise.all(upTo(300).map((n) => tokens.issue({ ...ada, subject: n % 3 ? "bo" : "ada" })));
  expect(await tokens.revoke({ subject: "ada" })).toHaveLength(100);
  expect(await tokens.list({ subject: "ada" })).toEqual([]);
  expect(await tokens.list()).toHaveLength(200);
});

test("the broker keeps no secret, and sessions that have ended make room", async () => {
  const { tokens } = await meshes.join();
  const { id, token, refreshToken } = await tokens.issue(ada);
  const kept = await streams();
  const last = { last_by_subj: `$KV.${meshes.name}-+tokens.*` };
  const stored = (await kept.getMessage(stream(), last))!.string();
  expect(stored).toContain(id);
  for (const part of [token.slice(-20), refreshToken.slice(-20), refreshToken.slice(30, 50)]) {
    expect(stored).not.toContain(part);
  }
  for (let n = 0; n < 300; n++) await tokens.issue({ ...ada, lifetime: 1 });
  expect((await kept.info(stream())).state.messages).toBeLessThan(100);
  expect(await tokens.verify(token)).toMatchObject({ id });
});

test("bad input is refused", async () => {
  const { tokens } = await meshes.join();
  const invalid = { code: "INVALID_INPUT" };
  for (const wrong of [
    { subject: "" },
    { subject: "a\u001b[2J" },
    { scopes: [] },
    { scopes: "all" },
    { scopes: ["a*"] },
    { ttl: 0 },
    { ttl: "soon" },
    { lifetime: "400d" },
  ]) {
    await expect(tokens.issue({ ...ada, ...wrong } as never)).rejects.toMatchObject(invalid);
  }
  for (const wrong of ["*", {}, undefined])
    await expect(tokens.revoke(wrong as never)).rejects.toMatchObject(invalid);
});

test("a table of sessions that fills up gets one warning, while issuing still works", async () => {
  const warnings: string[] = [];
  const warn = (_: object, text?: string) =>
    void (text?.includes("sessions") && warnings.push(text));
  const log = { ...silent, warn, child: () => log };
  const [{ tokens }, nats] = [await meshes.join({ log }), await meshes.nats()];
  const prefix = `$KV.${meshes.name}-+tokens.`;
  await tokens.issue(ada);
  const { data } = (await (await streams()).getMessage(stream(), { last_by_subj: `${prefix}*` }))!;
  for (const slot of upTo(50_000)) {
    const key = prefix + slot.toString(16).padStart(4, "0");
    if (slot % 2_000 === 1_999) await nats.request(key, data);
    else nats.publish(key, data);
  }
  expect(warnings).toEqual([]);
  for (let left = 1_000; left > 0 && warnings.length === 0; left--) await tokens.issue(ada);
  expect(warnings).toEqual([expect.stringContaining("is filling up")]);
}, 120_000);
