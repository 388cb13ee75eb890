import { execFile } from "node:child_process";
import { mkdtempDisposableSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { agent, role } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { startBroker } from "@plexus/testing";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { sessionOf } from "../../packages/mesh/src/session-of.ts";
import { neutral, plexus } from "../support/cli.ts";
import { silent } from "../support/mesh.ts";
import { THIRD_RELEASE, hasRelease, releasedBuild } from "./released-build.ts";

const SOON = { timeout: 20_000 };
const Shop = agent("shop", {
  capabilities: { order: { input: z.string(), output: z.string(), durable: true } },
});

test.skipIf(!hasRelease)(
  "auth push lets a host delete effects with the credentials that c612fa50 has issued, and they work before and after",
  async () => {
    using folder = mkdtempDisposableSync(join(tmpdir(), "plexus-push-"));
    const path = (name: string): string => join(folder.path, name);
    const dir = ["--dir", path("auth")];
    const main = join(releasedBuild(THIRD_RELEASE), "packages", "cli", "dist", "main.js");
    const releasedAuth = (...args: string[]) =>
      promisify(execFile)(process.execPath, [main, "auth", ...args, ...dir], {
        env: { ...process.env, ...neutral },
      });
    const roles = [role("host", { hosts: [Shop] })];
    writeFileSync(path("roles.mjs"), `export default ${JSON.stringify(roles)};`);
    await releasedAuth("init", path("roles.mjs"), "--resolver-dir", path("accounts"));
    await using broker = await startBroker({
      config: readFileSync(path("auth/broker.conf"), "utf8"),
    });
    await releasedAuth("push", "--server", broker.url);
    await releasedAuth("issue", "till", "--role", "host");
    const creds = path("auth/creds/till.creds");

    const warn = vi.fn<(fields: unknown, text?: string) => void>();
    const log = { ...silent, warn, child: () => log };
    await using mesh = await connect({ servers: broker.url, creds, http: false, log });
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

    expect(await plexus(["auth", "push", ...dir])).toMatchObject({ code: 0 });
    await expect
      .poll(effects, SOON)
      .toMatchObject({ config: { max_age: 0 }, state: { messages: 1 } });
    await expect.poll(deleteEffects, SOON).toBeDefined();
    expect(await effects()).toMatchObject({ state: { messages: 0 } });
    expect(await order("milk")).toBe("paid milk");
  },
  120_000,
);
