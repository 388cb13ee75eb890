import { expect, test } from "vitest";
import { testKey, useGateways } from "../../../../test/support/gateway.ts";

const meshes = useGateways();

test("only a gateway with callers serves a forwarded request", async () => {
  const ada = testKey("ada");
  const open = await meshes.gateway({ console: { local: "read" } });
  const keyed = await meshes.gateway({ callers: { keys: [ada.entry] } });
  expect((await fetch(`${open.url}/agents`)).status).toBe(200);
  for (const name of ["Forwarded", "Via", "X-Forwarded-Proto", "X-Real-IP", "CF-Connecting-IP"]) {
    const headers = { ...ada.headers, [name]: "somewhere" };
    const urls = [`${open.url}/agents`, `${open.url}/console/`, `${keyed.url}/agents`];
    const answers = await Promise.all(urls.map((url) => fetch(url, { headers })));
    expect(answers.map(({ status }) => status)).toEqual([403, 403, 200]);
  }
});
