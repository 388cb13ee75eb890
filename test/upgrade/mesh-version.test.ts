import { execFile } from "node:child_process";
import { mkdtempDisposableSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { role } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { startBroker } from "@plexus/testing";
import { expect, test } from "vitest";
import { sessionOf } from "../../packages/mesh/src/session-of.ts";
import { Streams } from "../../packages/mesh/src/transport/streams/streams.ts";
import { neutral, plexus } from "../support/cli.ts";
import { silent } from "../support/mesh.ts";
import { NINTH_RELEASE, hasRelease, releasedBuild } from "./released-build.ts";

test.skipIf(!hasRelease)(
  "credentials of 0.9.0 for a role without rights open its mesh, and find a newer version",
  async () => {
    using folder = mkdtempDisposableSync(join(tmpdir(), "plexus-version-"));
    const path = (name: string): string => join(folder.path, name);
    const main = join(releasedBuild(NINTH_RELEASE), "packages", "cli", "dist", "main.js");
    const releasedAuth = (...args: string[]) =>
      promisify(execFile)(process.execPath, [main, "auth", ...args, "--dir", path("auth")], {
        env: { ...process.env, ...neutral },
      });
    writeFileSync(path("roles.mjs"), `export default ${JSON.stringify([role("idle", {})])};`);
    await releasedAuth("init", path("roles.mjs"), "--resolver-dir", path("accounts"));
    const config = readFileSync(path("auth/broker.conf"), "utf8");
    await using broker = await startBroker({ config });
    await releasedAuth("push", "--server", broker.url);
    await releasedAuth("issue", "guest", "--role", "idle");
    const credsOf = (name: string) => path(`auth/creds/${name}.creds`);
    const joinAs = (name: string) =>
      connect({ servers: broker.url, creds: credsOf(name), http: false, log: silent });

    await (await joinAs("guest")).close();
    await using admin = await joinAs("admin");
    const streams = new Streams(sessionOf(admin).requireOpen().link);
    await streams.update("KV_plexus-leases", { metadata: { "plexus.version": "3" } });

    await expect(joinAs("guest")).rejects.toMatchObject({ details: "newer mesh" });
    const listed = await plexus([
      "agents",
      "ls",
      "--server",
      broker.url,
      "--creds",
      credsOf("guest"),
    ]);
    expect(listed).toMatchObject({ code: 4, stderr: expect.stringContaining("in version 3") });
  },
  120_000,
);
