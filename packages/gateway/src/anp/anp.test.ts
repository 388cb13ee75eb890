import { generateKeyPairSync, hash, randomUUID, sign } from "node:crypto";
import { agent } from "@plexus/core";
import { calculateJwkThumbprint } from "jose";
import { expect, test } from "vitest";
import { z } from "zod";
import { useGateways } from "../../../../test/support/gateway.ts";
import { jsonOf, serve } from "../../../../test/support/http.ts";
import { keysOf } from "./did-document.ts";

const t = useGateways();
const Sums = agent("sums", {
  capabilities: {
    add: { input: z.object({ a: z.number(), b: z.number() }), output: z.number() },
    twice: { input: z.number(), output: z.number() },
  },
});
const host = async () =>
  (await t.join()).host(Sums, { add: ({ a, b }) => a + b, twice: (n) => 2 * n });
const rpc = (method: string, params: unknown) => ({ jsonrpc: "2.0", id: 1, method, params });

function multibase(bytes: Buffer): string {
  let text = "";
  for (let n = BigInt(`0x${bytes.toString("hex")}`); n > 0; n /= 58n)
    text = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz"[Number(n % 58n)]! + text;
  return `z${"1".repeat(bytes.findIndex(Boolean))}${text}`;
}

/** Fields are written in canonical order. */
async function identity(prefix: string, { asSdk = false, claims = "" } = {}) {
  const { publicKey, privateKey } = generateKeyPairSync("ed25519");
  const did = claims || `${prefix}:e1_${await calculateJwkThumbprint(publicKey)}`;
  const raw = Buffer.from(publicKey.export({ format: "jwk" }).x!, "base64url");
  const context = { "@context": ["https://www.w3.org/ns/did/v1"] };
  const plain = {
    ...context,
    authentication: ["#k"],
    id: did,
    verificationMethod: [
      { id: `${did}#k`, publicKeyMultibase: multibase(Buffer.from([0xed, 1, ...raw])) },
    ],
  };
  const proof = {
    cryptosuite: "eddsa-jcs-2022",
    proofPurpose: "assertionMethod",
    type: "DataIntegrityProof",
  };
  const hashes = [asSdk ? proof : { ...context, ...proof }, plain].map((one) =>
    hash("sha256", JSON.stringify(one), "buffer"),
  );
  const value = sign(null, Buffer.concat(hashes), privateKey);
  const headers = (url: string, body: unknown, { age = 0, covers = 3, key = "k" } = {}) => {
    const digest = `sha-256=:${hash("sha256", JSON.stringify(body), "base64")}:`;
    const lines = ['"@method": POST', `"@target-uri": ${url}`, `"content-digest": ${digest}`].slice(
      0,
      covers,
    );
    const input = `(${lines.map((one) => one.split(":")[0]).join(" ")});created=${Math.floor(Date.now() / 1_000) - age};nonce="${randomUUID()}";keyid="${did}#${key}"`;
    const signature = sign(
      null,
      Buffer.from([...lines, `"@signature-params": ${input}`].join("\n")),
      privateKey,
    );
    return {
      "content-digest": digest,
      "signature-input": `sig1=${input}`,
      signature: `sig1=:${signature.toString("base64")}:`,
    };
  };
  return {
    did,
    headers,
    document: {
      proof: { ...proof, proofValue: asSdk ? value.toString("base64url") : multibase(value) },
      ...plain,
    },
  };
}

test("where it is switched on, a caller finds an agent, negotiates and calls", async () => {
  await host();
  expect((await fetch(`${(await t.gateway()).url}/.well-known/agent-descriptions`)).status).toBe(
    404,
  );
  const g = await t.gateway({ anp: {} });
  const { items } = await jsonOf(fetch(`${g.url}/.well-known/agent-descriptions`));
  const { interfaces } = await jsonOf(fetch(items[0]["@id"]));
  const call = (method: string, params: unknown) =>
    jsonOf(g.post(new URL(interfaces[1].url).pathname, rpc(method, params)));
  const negotiate = (body: object) =>
    call("anp.negotiate", {
      meta: { profile: interfaces[1].profile },
      body: { intent: {}, ...body },
    });
  const { selected } = (await negotiate({ requiredCapabilities: ["add"] })).result;
  expect((await jsonOf(fetch(selected.url))).methods).toMatchObject([
    { params: [{ name: "a" }, { name: "b" }] },
    { params: [{ name: "input" }] },
  ]);
  expect([await call("add", { a: 1, b: 2 }), await call("twice", { input: 2 })]).toMatchObject([
    { result: 3 },
    { result: 4 },
  ]);
  const failed = await Promise.all([
    call("add", {}),
    call("halve", {}),
    call("add", [1]),
    negotiate({ requiredCapabilities: ["halve"] }),
    negotiate({ constraints: { requiredSecurityProfile: "direct-e2ee" } }),
  ]);
  expect(failed.map(({ error }) => error.code)).toEqual([-32602, -32601, -32600, 1601, 1604]);
});

test.each([true, false])(
  "a document holds only as the DID's own key has signed it (as ANP's SDKs do: %s)",
  async (asSdk) => {
    const { did, document } = await identity("did:wba:localhost:ada", { asSdk });
    expect([...keysOf(did, document).keys()]).toEqual([`${did}#k`]);
    const other = await identity("", { asSdk, claims: did });
    for (const changed of [
      { ...document, service: [] },
      { ...document, proof: undefined },
      other.document,
    ])
      expect(() => keysOf(did, changed)).toThrow("proof");
  },
);

test("a listed DID's signature holds for one request at one of the gateways, and earns a token for all", async () => {
  await host();
  const asked: unknown[] = [];
  const port: number = await serve(async ({ url }) => {
    asked.push(url);
    return [200, ada.document];
  });
  const home = `did:wba:localhost%3A${port}`;
  const [ada, eve, bob] = [
    await identity(`${home}:staff:ada`),
    await identity(`${home}:staffers`),
    await identity(`${home}:staff:bob`),
  ];
  const anp = {
    public: ["sums.add"],
    callers: [{ did: `${home}:staff:*`, agents: ["sums.twice"] }],
  };
  await expect(t.gateway({ anp })).rejects.toThrow("needs gateway.callers");
  const options = { anp, callers: {}, outgoing: { trust: [`http://localhost:${port}`] } };
  const one = await t.gateway(options);
  const two = await t.gateway({ ...options, url: one.url });
  const [url, body] = [`${one.url}/anp/sums`, rpc("twice", { input: 4 })];
  expect((await jsonOf(fetch(`${url}/openrpc.json`))).methods).toMatchObject([{ name: "add" }]);
  expect((await one.post("/anp/sums", rpc("add", {}))).status).toBe(401);
  const signed = ada.headers(url, body);
  const answer = await one.post("/anp/sums", body, signed);
  expect(await jsonOf(answer)).toMatchObject({ result: 8 });
  expect(asked).toEqual([`/staff/ada/${ada.did.split(":").at(-1)}/did.json`]);
  const authorization = `Bearer ${answer.headers.get("authentication-info")!.split('"')[1]}`;
  expect(await jsonOf(two.post("/agents/sums/twice", 1, { authorization }))).toBe(2);
  expect((await two.post("/agents/sums/add", {}, { authorization })).status).toBe(404);
  for (const [error, headers] of Object.entries({
    invalid_nonce: signed,
    invalid_content_digest: ada.headers(url, {}),
    invalid_signature: ada.headers(`${two.address}/anp/sums`, body),
    invalid_timestamp: ada.headers(url, body, { age: 301 }),
    invalid_request: ada.headers(url, body, { covers: 2 }),
    invalid_verification_method: ada.headers(url, body, { key: "other" }),
    invalid_did: bob.headers(url, body),
    forbidden_did: eve.headers(url, body),
    invalid_access_token: { authorization: authorization.slice(0, -3) },
  })) {
    expect((await two.post("/anp/sums", body, headers)).headers.get("www-authenticate")).toContain(
      error,
    );
  }
  expect(asked.join()).not.toContain("staffers");
});
