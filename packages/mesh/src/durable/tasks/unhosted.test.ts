import { agent } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { Account, hostAccounts } from "../../../../../test/support/account.ts";
import { silent, useMeshes } from "../../../../../test/support/mesh.ts";
import type { Logger } from "../../base/log.ts";

const meshes = useMeshes();
const text = { input: z.string(), output: z.string(), durable: true } as const;
const Greeter = agent("greeter", { capabilities: { greet: text } });
const handlers = { greet: (name: string) => `Hello ${name}` };

/** A logger that collects the warnings of a process. */
function warnings(): { log: Logger; said: string[] } {
  const said: string[] = [];
  const log: Logger = {
    ...silent,
    warn: (_, message) => void said.push(message),
    child: () => log,
  };
  return { log, said };
}

test("a call for an agent or capability that no process hosts fails at once and names the nearest one", async () => {
  const host = await meshes.join();
  const { info } = await host.host(Greeter, handlers);
  const caller = await meshes.join();
  await expect(caller.agents.invoke("greter", "greet", "Ada")).rejects.toMatchObject({
    code: "NO_AGENT",
    message: expect.stringMatching(/agent greter .*Did you mean greeter\?/) as string,
  });
  await expect(caller.agents.invoke("greeter", "great", "Ada")).rejects.toMatchObject({
    code: "NO_CAPABILITY",
    message: expect.stringMatching(/offers great\. Did you mean greet\?/) as string,
  });
  await host.agents.drain(info.instance);
  await expect.poll(() => caller.agents()).toEqual([]);
  for (const process of [caller, await meshes.join()]) {
    const call = process.agents.invoke("greeter", "greet", "Ada");
    await expect(call).rejects.toMatchObject({
      code: "NO_AGENT",
      message: expect.stringMatching(/every instance of agent greeter has left/i) as string,
    });
  }
});

test("who submits for an agent that no process has ever hosted is warned once, with the nearest name", async () => {
  const { log, said } = warnings();
  const submitter = await meshes.join({ log });
  const host = await meshes.join();
  const hosted = await host.host(Greeter, handlers);
  const greter = agent("greter", { capabilities: Greeter.capabilities });
  const tasks = [
    await submitter.submit(greter, "greet", "Ada"),
    await submitter.submit(greter, "greet", "Bob"),
  ];
  expect(said).toEqual([
    `no process has ever taken tasks of agent greter in mesh ${meshes.name}; this one waits. Did you mean greeter?`,
  ]);
  await host.host(greter, handlers);
  expect(await Promise.all(tasks.map((task) => task.result()))).toEqual(["Hello Ada", "Hello Bob"]);

  await hosted.drain();
  await expect.poll(() => submitter.agents(Greeter)).toEqual([]);
  const late = await meshes.join({ log }); // who has never seen an instance of it
  said.length = 0;
  const task = await late.submit(Greeter, "greet", "Cid");
  expect(said).toEqual([
    `no live instance of agent greeter is in mesh ${meshes.name}; the task waits for one.`,
  ]);
  await host.host(Greeter, handlers);
  expect(await task.result()).toBe("Hello Cid");
});

test("commands for an entity that no process hosts say so once, and wait for a host", async () => {
  const { log, said } = warnings();
  const caller = await meshes.join({ log });
  const sums = ["ada", "bob"].map((key) =>
    caller.get(Account, key).deposit({ cents: 5, note: "a" }),
  );
  await expect.poll(() => said).not.toEqual([]);
  await hostAccounts(await meshes.join());
  expect(await Promise.all(sums)).toEqual([5, 5]);
  expect(said).toEqual([expect.stringContaining("no process hosts account")]);
});
