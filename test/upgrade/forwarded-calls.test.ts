import { role } from "@plexus/core";
import { expect, test } from "vitest";
import { startService } from "../features/forward/service.ts";
import { silent } from "../support/mesh.ts";
import { startSecured } from "../support/secured.ts";
import { start, type Build } from "./processes.ts";
import { Desk, Vault } from "./programs/forwarder-contracts.ts";
import { NINTH_RELEASE, hasRelease } from "./released-build.ts";

test.skipIf(!hasRelease)(
  "a forwarded call of a confidential agent is not repeated when its task changes releases",
  { timeout: 120_000 },
  async () => {
    const roles = [
      role("vault", { hosts: [Vault] }),
      role("desk", { hosts: [Desk], calls: [Vault] }),
    ];
    await using secured = await startSecured(roles, { log: silent });
    const admin = await secured.join("ops", "admin");
    const opened: string[] = [];
    await admin.host(Vault, { open: (text) => `${text} ${opened.push(text)}` });
    let isMended = false;
    const { url } = await startService(async ({ host, input }) => {
      const answer = await host("/calls", { agent: "vault", capability: "open", input });
      if (!isMended) throw new Error("bug");
      return answer;
    });
    const creds = await secured.issue("desk", "desk");
    async function startHost(build: Build) {
      const place = { broker: secured, name: secured.mesh };
      const host = start(place, build, "forwarder", creds, `${url}/${build}`);
      await host.waitForLine("ready", 60_000);
      return host;
    }
    await using older = await startHost(NINTH_RELEASE);
    const task = await admin.submit(Desk, "work", "safe");
    await expect(task.result()).rejects.toThrow("bug");
    isMended = true;
    await older[Symbol.asyncDispose]();
    await using _ = await startHost("current");
    expect(await (await admin.tasks.deadLetters.retry(task.id)).result()).toBe("safe 1");
  },
);
