import { once } from "node:events";
import { connect, createServer, type AddressInfo } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { useMeshes } from "../../../../../test/support/mesh.ts";

const meshes = useMeshes();

/** Passes connections on to the broker, and replaces the version in its `INFO` lines. */
async function brokerOfVersion(version: string): Promise<string> {
  const { hostname, port } = new URL(meshes.broker.url);
  const server = createServer((client) => {
    const broker = connect(Number(port), hostname);
    client.on("error", () => broker.destroy()).pipe(broker);
    broker.on("error", () => client.destroy());
    broker.on("end", () => client.end());
    broker.on("data", (bytes: Buffer) => {
      const text = bytes.toString("latin1");
      client.write(text.replace(/^(INFO .*"version":")[^"]+/gm, `$1${version}`), "latin1");
    });
  });
  onTestFinished(() => void server.close());
  await once(server.listen(0, hostname), "listening");
  return `nats://${hostname}:${(server.address() as AddressInfo).port}`;
}

test.each(["2.14.5", "2.15.0"])("connect refuses nats-server %s", async (version) => {
  await expect(meshes.join({ servers: await brokerOfVersion(version) })).rejects.toMatchObject({
    code: "INCOMPATIBLE_BROKER",
    message: expect.stringContaining(`is nats-server ${version}, and Plexus needs 2.15.1 or newer`),
  });
});

test("connect takes a later nats-server", async () => {
  const mesh = await meshes.join({ servers: await brokerOfVersion("2.100.0") });
  expect(mesh.connected).toBe(true);
});
