import { assistant, chatHandler, type ChatHandlerOptions } from "@plexus/assistant";
import { startGateway } from "@plexus/gateway";
import { expect, it } from "vitest";
import { useAssistants } from "../../support/assistants.ts";

const rig = useAssistants();
const owner = ({ headers }: Request) => ({ user: "admin", tenant: headers.get("cookie") });
type Fields = Record<string, string>;

async function route(options: Partial<ChatHandlerOptions> = {}) {
  const { mesh } = await rig.host(assistant("shop", {}));
  const handler = chatHandler(mesh, "shop", { owner, ...options });
  return (method: string, path: string, headers: Fields = {}, body: string | null = null) =>
    handler(new Request(`http://10.0.0.7:3000/api/chat${path}`, { method, headers, body }));
}

const FORM = { "content-type": "application/x-www-form-urlencoded" };
const from = (origin: string, site: string, mode: string) => ({
  origin,
  "sec-fetch-site": site,
  "sec-fetch-mode": mode,
});
/** The status without the option origins, and with a list of one. */
const SCRIPT = from("https://other.test", "cross-site", "cors");
const SENDERS: [string, Fields, number, number][] = [
  ["a program", {}, 200, 200],
  ["the own page behind a proxy", from("https://shop.test", "same-origin", "cors"), 200, 200],
  ["an own form over HTTP", { origin: "http://shop.test", host: "shop.test", ...FORM }, 200, 200],
  ["a forwarded host", { origin: "http://shop.test", "x-forwarded-host": "shop.test" }, 200, 200],
  ["a proxy that hides the host", { origin: "http://shop.test" }, 200, 403],
  ["a listed page", from("https://app.test", "cross-site", "cors"), 200, 200],
  ["another page that uses CORS", from("https://other.test", "cross-site", "cors"), 200, 403],
  ["another site's script with a cookie", { ...SCRIPT, cookie: "a=1" }, 403, 403],
  ["the same after a preflight", { ...SCRIPT, cookie: "a=1", authorization: "Bearer a" }, 200, 403],
  ["a form", { ...from("https://other.test", "cross-site", "navigate"), ...FORM }, 403, 403],
  ["a form over HTTP", { origin: "http://other.test", ...FORM }, 403, 403],
  ["a sandboxed form", { origin: "null", "content-type": "text/plain" }, 403, 403],
  ["a sibling's beacon", from("https://blog.shop.test", "same-site", "no-cors"), 403, 403],
];

it("checks the origin of requests that change something", async () => {
  const [open, listed] = [await route(), await route({ origins: ["https://app.test"] })];
  const seen = SENDERS.map(async ([name, headers]) => [
    name,
    headers,
    (await open("POST", "/c/stop", headers)).status,
    (await listed("POST", "/c/stop", headers)).status,
  ]);
  expect(await Promise.all(seen)).toEqual(SENDERS);
  const foreign = from("https://other.test", "cross-site", "cors");
  expect((await listed("DELETE", "/c", foreign)).status).toBe(403);
  expect((await listed("GET", "/c/messages", foreign)).status).toBe(200);
});

it("refuses a body of too many values, and counts a text as one", async () => {
  const send = await route();
  const post = (body: string) => send("POST", "", { "content-type": "application/json" }, body);
  const many = "{},".repeat(1_000_000);
  const wide = await post(`{"id":"c","messages":[${many}{}]}`);
  expect([wide.status, await wide.text()]).toEqual([413, expect.stringContaining("values")]);
  rig.provider.always({ kind: "reply", text: "Hello." });
  const messages = [{ id: "m", role: "user", parts: [{ type: "text", text: "Hi" }] }];
  const long = await post(JSON.stringify({ id: "c", messages, note: `"${many}` }));
  expect(await long.text()).toContain("Hello.");
});

it("limits the rate and the open streams of each tenant's user apart", async () => {
  const send = await route({ rate: { requests: 4, per: "1h" }, maxOpen: 1 });
  const get = (cookie: string, path = "/c/messages") => send("GET", path, { cookie });
  const events = await get("acme", "/c/events");
  expect([(await get("acme")).status, (await get("bolt")).status]).toEqual([429, 200]);
  await events.body!.cancel();
  expect([(await get("acme", "/nowhere")).status, (await get("acme")).status]).toEqual([404, 200]);
  const refused = await get("acme");
  expect([refused.status, (await get("bolt")).status]).toEqual([429, 200]);
  expect(Number(refused.headers.get("retry-after"))).toBeGreaterThan(800);
});

it("keeps a gateway's quotas by tenant and user", async () => {
  const { mesh } = await rig.host(assistant("shop", {}));
  await using gateway = await startGateway(mesh, {
    port: 0,
    limits: { open: 1 },
    callers: { tokens: { agents: ["shop"], rate: { requests: 1, per: "1h" } } },
  });
  const follow = async (tenant: string) => {
    const scopes = ["call:shop.chat"];
    const { token } = await mesh.tokens.issue({ subject: "admin", tenant, scopes });
    const headers = { authorization: `Bearer ${token}` };
    return fetch(`${gateway.url}/assistants/shop/c/events`, { headers });
  };
  const responses = [await follow("acme"), await follow("acme"), await follow("bolt")];
  expect(responses.map(({ status }) => status)).toEqual([200, 429, 200]);
});

it.for([
  [{ maxBodyByte: 5 }, /no option "maxBodyByte".*maxBodyBytes/],
  [{ rate: { requests: 5, pre: "1m" } }, /no option "pre"/],
  [{ rate: 5 }, /rate.requests/],
  [{ maxOpen: 0 }, /maxOpen/],
  [{ maxStreamTime: 60 }, /maxStreamTime/],
  [{ origins: ["https://app.test/"] }, /origins/],
  [{ origins: "*" }, /origins/],
] as const)("refuses the options %j by name", ([options, refusal]) => {
  expect(() => chatHandler({}, "shop", { owner, ...options } as never)).toThrow(refusal);
});

it("refuses a field that is no option", () => {
  const options = { owner, name: "storefront" };
  expect(() => chatHandler({}, "shop", options)).toThrow('no option "name"');
});

it("refuses a promise in place of a mesh", () => {
  expect(() => chatHandler(Promise.resolve() as never, "shop", { owner })).toThrow(/await connect/);
});
