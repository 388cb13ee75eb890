import { getContainerRuntimeClient } from "testcontainers";
import { expect, inject, test } from "vitest";
import { DockerDriver } from "../../../packages/ops/src/scaling/drivers/docker.ts";
import { OWN } from "./leftovers.ts";

const images = inject("images");

test.skipIf(!images)(
  "the Docker driver copies a container, tells a crash, and keeps only the original at zero",
  async ({ signal }) => {
    const { dockerode } = (await getContainerRuntimeClient()).container;
    const all = () =>
      dockerode.listContainers({ all: true, filters: { label: [`plexus.workload=${OWN}-a`] } });
    await using stack = new AsyncDisposableStack();
    stack.defer(async () => {
      for (const { Id } of await all()) await dockerode.getContainer(Id).remove({ force: true });
    });
    const problems: Error[] = [];
    const driver = new DockerDriver(`${OWN}-{name}`, (error) => problems.push(error));
    await expect(driver.read("a", signal)).rejects.toThrow("No container has the label");
    const original = await dockerode.createContainer({
      name: `${OWN}-a`,
      Image: images!.nats,
      Labels: { "plexus.workload": `${OWN}-a` },
      StopTimeout: 1,
      HostConfig: { NetworkMode: "none" },
    });

    await driver.set("a", 2, signal);
    expect(await driver.read("a", signal)).toEqual({ count: 2, failed: false });
    await original.kill();
    await expect.poll(() => driver.read("a", signal)).toEqual({ count: 1, failed: true });
    await driver.set("a", 0, signal);
    expect(await driver.read("a", signal)).toMatchObject({ count: 0 });
    await driver[Symbol.asyncDispose]();
    expect(await all()).toMatchObject([{ Id: original.id }]);
    expect(problems).toEqual([]);
  },
);
