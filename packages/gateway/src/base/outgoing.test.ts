import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, test } from "vitest";
import { isPublicAddress } from "./addresses.ts";
import { Outgoing, publicLookup } from "./outgoing.ts";

test("only addresses of the public internet count as public", () => {
  const special = `0.0.0.0 10.1.2.3 100.64.0.1 127.9.9.9 169.254.1.1 172.31.255.255 192.168.0.1 198.19.0.1 224.0.0.1 255.255.255.255
    :: ::1 ::ffff:10.0.0.1 ::ffff:7f00:1 64:ff9b::a00:1 2002:a00:1:: 2001::1 fd00::1 fe80::1%eth0 ff02::1 example.com`;
  expect(special.split(/\s+/).filter(isPublicAddress)).toEqual([]);
  expect(["172.32.0.1", "100.128.0.1", "2600::1"].map(isPublicAddress)).toEqual([true, true, true]);
});

test.each([
  "http://a.example",
  "file:///a",
  "https://u:p@a.example",
  "https://0x7f.1",
  "https://2130706433",
  "https://[::1]",
  "https://localhost.",
  "a",
])("%s is refused by its text", (url) =>
  expect(() => new Outgoing({ trust: [] }).check(url)).toThrow("sends nothing"),
);

test("an allowlist admits whole names", () => {
  const outgoing = new Outgoing({ trust: [], allow: ["a.example", "*.b.example"] });
  for (const host of ["a.example", "x.b.example"])
    expect(outgoing.check(`https://${host}`).host).toBe(host);
  for (const host of ["x.a.example", "xb.example"])
    expect(() => outgoing.check(`https://${host}`)).toThrow("outgoing.allow");
});

test("a name that resolves to this machine yields no address", async () => {
  expect(await new Promise((resolve) => publicLookup("localhost", {}, resolve))).toMatchObject({
    code: "INVALID_INPUT",
  });
});

test("a server on this machine is reached only if it is trusted, without redirects, in bounded size and time", async () => {
  const paths: unknown[] = [];
  await using server = createServer(({ url }, response) => {
    paths.push(url);
    if (url !== "/silent") response.writeHead(307, { location: "/next" }).write("endless");
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  await expect(new Outgoing({ trust: [] }).request(origin)).rejects.toThrow("sends nothing");
  const outgoing = new Outgoing({ trust: [origin] });
  expect(await outgoing.request(`${origin}/a`, { maxBytes: 3 })).toMatchObject({
    status: 307,
    body: Buffer.from("end"),
  });
  expect(paths).toEqual(["/a"]);
  await expect(outgoing.request(`${origin}/silent`, { timeoutMs: 50 })).rejects.toMatchObject({
    code: "TIMEOUT",
  });
});
