import { join } from "node:path";
import { startBroker } from "@plexus/testing";
import { freePort } from "../../support/free-port.ts";

const ROOT = join(import.meta.dirname, "..", "..", "..");
export const AGENTS = join(ROOT, "test", "distribution", "containers", "agents");

/** A broker, and a place for replicas of the clerk. */
export interface Fleet {
  readonly url: string;
  readonly flags: readonly string[];
  /** The replicas that exist, those that start or drain included. Default: as the supervisor tells. */
  readonly count?: () => Promise<number>;
}

export async function processes(stack: AsyncDisposableStack): Promise<Fleet> {
  return { url: stack.use(await startBroker()).url, flags: [] };
}

/** They run this repository's build, mounted. */
export async function containers(stack: AsyncDisposableStack): Promise<Fleet> {
  process.env["TESTCONTAINERS_RYUK_DISABLED"] = "true"; // it would have to be pulled
  const { getContainerRuntimeClient } = await import("testcontainers");
  const { Container } = await import("../../distribution/containers/container.ts");
  const { buildBases } = await import("../../distribution/containers/images.ts");
  const { OWN } = await import("../../distribution/containers/leftovers.ts");
  const { dockerode } = (await getContainerRuntimeClient()).container;
  const images = await buildBases();
  const network = await dockerode.createNetwork({ Name: OWN });
  stack.defer(() => network.remove());
  const port = await freePort();
  stack.use(
    await Container.start({
      image: images.nats,
      network: OWN,
      name: "nats",
      command: ["-js", "-sd", "/data"],
      ports: { 4222: port },
      volumes: ["/data"],
      until: /Server is ready/,
    }),
  );
  const filters = { label: [`plexus.workload=${OWN}`] };
  stack.defer(async () => {
    for (const { Id } of await dockerode.listContainers({ all: true, filters }))
      await dockerode.getContainer(Id).remove({ force: true });
  });
  await dockerode.createContainer({
    name: `${OWN}-clerk`,
    Image: images.base,
    Cmd: [
      "node",
      "--import",
      join(ROOT, "deploy/image/first-process.mjs"),
      join(AGENTS, "clerk.ts"),
    ],
    Env: ["PLEXUS_SERVERS=nats://nats:4222"],
    Labels: { "plexus.workload": OWN },
    HostConfig: { NetworkMode: OWN, Binds: [`${ROOT}:${ROOT}:ro`] },
  });
  return {
    url: `nats://127.0.0.1:${port}`,
    flags: ["--driver", "docker", "--workload", OWN],
    count: async () => (await dockerode.listContainers({ filters })).length,
  };
}
