import { once } from "node:events";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { gzipSync } from "node:zlib";
import { expect, test } from "vitest";
import { testKey, useGateways } from "../../support/gateway.ts";
import { noBrowser, openBrowser } from "./support.ts";

const t = useGateways();
const [READ, WRITE] = ["/console/api/attention/halts", "/console/api/agents/resume"];
const ALL = { target: "*" };
const bare = { mcp: false, a2a: false, http: false } as const;
const ada = testKey("ada", { agents: [], console: "write" });
const bob = testKey("bob", { agents: [], console: "read" });
const shop = testKey("shop");
const guarded = { ...bare, console: true, callers: { keys: [ada.entry, bob.entry, shop.entry] } };

test("the console is off unless it is configured, and then only reads", async () => {
  const [off, on] = [await t.gateway(bare), await t.gateway({ ...bare, console: true })];
  const answers = [
    fetch(`${off.url}/console/`),
    off.post(READ, {}),
    on.post(READ, {}),
    on.post(WRITE, ALL),
    on.post("/console/api/constructor", {}),
    on.post("/console/api/assistants/send", { name: "a", id: "c", text: "Hi", message: "m" }),
    on.post("/console/api/assistants/cancel-job", { name: "a", id: "c", job: "job-1" }),
  ];
  expect((await Promise.all(answers)).map(({ status }) => status)).toEqual([
    404, 404, 200, 403, 404, 403, 403,
  ]);
});

test("all that a browser loads is at most 93 KB gzip, and may be neither framed nor extended", async () => {
  const { url } = await t.gateway(guarded);
  let size = 0;
  for (const file of ["", "app.js", "app.css", "icon.svg"]) {
    const answer = await fetch(`${url}/console/${file}`);
    expect([answer.status, answer.headers.get("content-encoding")]).toEqual([200, "gzip"]);
    expect(answer.headers.get("content-security-policy")).toMatch(
      /^default-src 'none'; script-src 'self';.*frame-ancestors 'none'/,
    );
    size += gzipSync(await answer.text()).length;
  }
  expect(size).toBeLessThanOrEqual(93_000);
});

test("keys and tokens get what they are admitted to, and the audit trail says who acted", async () => {
  const { post, mesh } = await t.gateway(
    {
      ...guarded,
      console: { local: "write" },
      callers: { ...guarded.callers, tokens: { agents: ["*"], console: "write" } },
    },
    { audit: true },
  );
  const tries = async (headers: Record<string, string>) => [
    (await post(READ, {}, headers)).status,
    (await post(WRITE, ALL, headers)).status,
  ];
  expect(await tries({})).toEqual([401, 401]);
  expect(await tries(shop.headers)).toEqual([403, 403]);
  expect(await tries(bob.headers)).toEqual([200, 403]);
  expect(await tries(ada.headers)).toEqual([200, 200]);
  for (const [scope, ...statuses] of [
    ["call:*", 403, 403],
    ["console:read", 200, 403],
    ["console:write", 200, 200],
  ] as const) {
    const { id, token } = await mesh.tokens.issue({ subject: "cleo", scopes: [scope] });
    const cookie = (await post("/console/api/sign-in", { secret: token })).headers.get(
      "set-cookie",
    );
    const shown = cookie ? { cookie } : { authorization: `Bearer ${token}` };
    expect([cookie !== null, await tries(shown)]).toEqual([statuses[0] === 200, statuses]);
    await mesh.tokens.revoke(id);
    expect(await tries(shown)).toEqual([401, 401]);
  }
  await mesh.audit.flush();
  const entries = await Array.fromAsync(mesh.audit.read({ action: "console.agents.resume" }));
  const said = entries.map(({ actor, outcome }) => `${actor} ${outcome}`);
  expect(said).toEqual(
    expect.arrayContaining([
      "key:bob refused",
      "key:ada ok",
      expect.stringMatching(/^token:\w{32} ok/),
    ]),
  );
});

test("a tenant's caller cannot be admitted", async () => {
  await expect(
    t.gateway({ callers: { keys: [{ ...ada.entry, tenant: "acme" }] } }),
  ).rejects.toThrow("shows all tenants");
});

test("other sites cannot use the API, not even those that may call agents", async () => {
  const origin = "https://shop.example.com";
  const { post } = await t.gateway({ ...bare, console: { local: "write" }, cors: [origin] });
  const answers = [
    {},
    { origin },
    { "sec-fetch-site": "same-site" },
    { "content-type": "text/plain" },
  ].map(async (headers) => (await post(WRITE, ALL, headers)).status);
  expect(await Promise.all(answers)).toEqual([200, 403, 403, 415]);
});

test.skipIf(noBrowser)("a viewer signs in and out under a proxy's path", async () => {
  const { url, mesh } = await t.gateway(guarded);
  await mesh.halt("*");
  await using proxy = createServer({ keepAliveTimeout: 0 }, (asked, answer) => {
    const { method, headers, url: path = "" } = asked;
    if (!path.startsWith("/ops/")) answer.writeHead(404).end();
    else
      asked.pipe(
        request(url + path.slice(4), { method, headers }, (got) =>
          got.pipe(answer.writeHead(got.statusCode!, got.headers)),
        ).on("error", () => answer.destroy()),
      );
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const base = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}/ops/console`;
  await using browser = await openBrowser();
  const { page, check } = browser;
  const signIn = async (key: string) => {
    await page.getByLabel("Key or token").fill(key);
    await page.keyboard.press("Enter");
  };
  await page.goto(base);
  await signIn(shop.key);
  await page.getByText("is not for the console").waitFor();
  await check("sign-in");
  await signIn(bob.key);
  expect(await page.getByRole("button", { name: "Resume" }).isDisabled()).toBe(true);
  expect(await page.context().cookies()).toMatchObject([
    { path: "/ops/console/api", httpOnly: true, sameSite: "Strict" },
  ]);
  await page.getByRole("button", { name: "Sign out" }).click();
  await page.getByLabel("Key or token").waitFor();
  await page.goto(`${base}/#/?sign-in=${ada.key}`);
  expect(await page.getByRole("button", { name: "Resume" }).isDisabled()).toBe(false);
  expect(page.url()).toBe(`${base}/#/`);
});
