import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import { expect, test } from "vitest";
import { KubernetesDriver } from "../../../packages/ops/src/scaling/drivers/kubernetes.ts";

test("the Kubernetes driver changes a scale only if it is as it was read", async ({ signal }) => {
  // As an API server does, this one leaves out 0 replicas.
  let scale = { metadata: { resourceVersion: "1" }, spec: {} };
  await using server = createServer((request, response) => {
    const answer = (status: number, body: object) =>
      response.writeHead(status, { "content-type": "application/json" }).end(JSON.stringify(body));
    const patch = ({ metadata, spec }: typeof scale) =>
      metadata.resourceVersion === scale.metadata.resourceVersion
        ? answer(200, (scale = { metadata: { resourceVersion: "2" }, spec }))
        : answer(409, {});
    if (request.url !== "/apis/apps/v1/namespaces/shop/deployments/x-my-clerk/scale")
      answer(403, { message: "forbidden" });
    else if (request.method === "GET") answer(200, scale);
    else void json(request).then((body) => patch(body as typeof scale));
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const kubeApi = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const driver = new KubernetesDriver({ workload: "x-{name}", namespace: "shop", kubeApi });

  expect(await driver.read("My_clerk", signal)).toEqual({ count: 0 });
  expect(await driver.set("My_clerk", 3, signal)).toBe(3);
  expect(await driver.read("My_clerk", signal)).toEqual({ count: 3 });
  scale = { metadata: { resourceVersion: "3" }, spec: { replicas: 9 } };
  expect(await driver.set("My_clerk", 4, signal)).toBe(3);
  expect(scale.spec).toEqual({ replicas: 9 });
  await expect(driver.read("other", signal)).rejects.toMatchObject({ code: "UNAUTHORIZED" });
});
