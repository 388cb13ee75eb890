import { agent } from "@plexus/core";
import { connect, type ConnectOptions } from "@plexus/mesh";
import { startBroker } from "@plexus/testing";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { sessionOf } from "../../packages/mesh/src/session-of.ts";
import { Streams } from "../../packages/mesh/src/transport/streams/streams.ts";
import { plexus } from "../support/cli.ts";
import { silent } from "../support/mesh.ts";
import { openSecuredStore } from "./support/fixtures.ts";
import type { Release } from "./support/releases.ts";

const SOON = { timeout: 20_000 };
const capabilities = { order: { input: z.string(), output: z.string(), durable: true } } as const;
const Shop = agent("shop", { capabilities });

/** A mesh with a role that hosts the shop, and one without rights. */
async function openShop(release: Release) {
  const place = await openSecuredStore(
    release,
    "roles",
    ({ core }) => [
      core.role("host", { hosts: [core.agent("shop", { capabilities })] }),
      core.role("idle", {}),
    ],
    async () => undefined,
  );
  const servers = place.broker.url;
  return {
    joinAs: (user: string, options?: ConnectOptions) =>
      connect({ servers, creds: place.creds(user), http: false, log: silent, ...options }),
    runAs: (user: string, ...words: string[]) =>
      plexus([...words, "--server", servers, "--creds", place.creds(user)]),
    push: () => plexus(["auth", "push", "--dir", place.dir, "--server", servers]),
  };
}

test.for([
  ["0.9.0", "plexus migrate"],
  ["0.10.0", "plexus auth push"],
] as const)(
  "the roles of %s wait for %s, and then find a newer version",
  async ([release, step]) => {
    const { joinAs, runAs, push } = await openShop(release);
    await runAs("admin", "doctor");
    expect(await runAs("admin", "agents", "ls")).toMatchObject({ code: 0 });
    // Only an admin may create the registry, which a store lacks.
    await using inspector = await joinAs("admin", { absent: () => undefined });
    await sessionOf(inspector).registry.ensureExists();
    for (const user of ["host", "idle"])
      await expect(joinAs(user)).rejects.toMatchObject({ details: "older mesh" });

    const migrated = await (step === "plexus migrate" ? runAs("admin", "migrate") : push());
    expect(migrated).toMatchObject({ code: 0 });
    await (await joinAs("idle")).close();
    await using host = await joinAs("host");
    await host.host(Shop, { order: (item) => `paid ${item}` });
    expect(await (await host.submit(Shop, "order", "tea")).result()).toBe("paid tea");

    await using admin = await joinAs("admin");
    const streams = new Streams(sessionOf(admin).requireOpen().link);
    for (const bucket of ["leases", "registry"])
      await streams.update(`KV_plexus-${bucket}`, { metadata: { "plexus.version": "3" } });
    await expect(joinAs("idle")).rejects.toMatchObject({ details: "newer mesh" });
    const listed = await runAs("idle", "agents", "ls");
    expect(listed).toMatchObject({ code: 4, stderr: expect.stringContaining("in version 3") });
  },
);

test("auth push lets a host delete effects with the credentials that 0.3.0 has issued, and they work before and after", async () => {
  const { joinAs, runAs, push } = await openShop("0.3.0");
  expect(await runAs("admin", "migrate")).toMatchObject({ code: 0 });
  const warn = vi.fn<(fields: unknown, text?: string) => void>();
  const log = { ...silent, warn, child: () => log };
  await using mesh = await joinAs("host", { log });
  await mesh.host(Shop, {
    order: (item, context) => context.effect("charge", () => `paid ${item}`),
  });
  const order = async (item: string) => (await mesh.submit(Shop, "order", item)).result();
  const { js, store } = sessionOf(mesh).tasks.services("shop");
  const deleteEffects = () => js.purge(store.effects, ">");
  const effects = () => js.api(`STREAM.INFO.${store.effects}`, {});

  expect(await order("tea")).toBe("paid tea");
  expect(warn).toHaveBeenCalledWith(expect.anything(), expect.stringContaining("auth push"));
  expect(await effects()).toMatchObject({ config: { max_age: 86_400e9 } });
  await expect(deleteEffects()).rejects.toMatchObject({ code: "UNAUTHORIZED" });

  expect(await push()).toMatchObject({ code: 0 });
  await expect
    .poll(effects, SOON)
    .toMatchObject({ config: { max_age: 0 }, state: { messages: 1 } });
  await expect.poll(deleteEffects, SOON).toBeDefined();
  expect(await effects()).toMatchObject({ state: { messages: 0 } });
  expect(await order("milk")).toBe("paid milk");
}, 120_000);

test("plexus migrate creates no mesh whose name is misspelled", async () => {
  await using broker = await startBroker();
  for (const _ of ["first", "second"])
    expect(await plexus(["migrate", "--mesh", "plexsu", "--server", broker.url])).toMatchObject({
      code: 2,
      stderr: expect.stringContaining("keeps nothing of a mesh plexsu"),
    });
});
