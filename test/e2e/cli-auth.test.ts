import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { agent, role } from "@plexus/core";
import { connect, type ConnectOptions } from "@plexus/mesh";
import { startBroker } from "@plexus/testing";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { z } from "zod";
import { runCommandLine } from "../../packages/cli/src/program.ts";
import { neutral, plexus, startShared } from "../support/cli.ts";
import { silent } from "../support/mesh.ts";
import { createOperator } from "../support/operator.ts";

const Echo = agent("echo", {
  capabilities: { say: { input: z.string(), output: z.string(), durable: true } },
});
const roles = [role("host", { hosts: [Echo] }), role("client", { submits: [Echo] })];
let folder: string;
const path = (name: string): string => join(folder, name);
const open = (servers: string, options: ConnectOptions) =>
  connect({ servers, http: false, log: silent, ...options });

// Inside the repository, so that the project finds the workspaces' packages.
beforeEach(() => {
  folder = mkdtempSync(join(import.meta.dirname, ".cli-dev-"));
  writeFileSync(path("roles.ts"), `export default ${JSON.stringify(roles)};`);
});
afterEach(() => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }));
for (const stream of [process.stdout, process.stderr]) stream.setMaxListeners(0);

/** Runs `plexus auth` in this process, and returns all that it prints. `~` stands for the folder. */
async function auth(line: string, exitCode = 0): Promise<string> {
  let text = "";
  const keep = (chunk: unknown): boolean => Boolean((text += String(chunk)));
  for (const stream of [process.stdout, process.stderr])
    vi.spyOn(stream, "write").mockImplementation(keep);
  const words = `auth ${line} --dir ~/auth`.split(" ").map((word) => word.replace("~", folder));
  for (const name of Object.keys(neutral)) vi.stubEnv(name, undefined);
  const code = await runCommandLine(words);
  vi.restoreAllMocks();
  vi.unstubAllEnvs();
  process.exitCode = 0;
  expect({ code, text }).toEqual({ code: exitCode, text });
  return text;
}

test("auth secures a broker of one's own, says what is not in force, and records each change", async () => {
  await auth("init ~/roles.ts --mesh office --resolver-dir ~/accounts");
  expect(await auth("issue ada --role client --ttl 1h")).toContain("not in force yet");
  await using broker = await startBroker({
    config: readFileSync(path("auth/broker.conf"), "utf8"),
  });
  await expect(open(broker.url, { creds: path("auth/creds/ada.creds") })).rejects.toMatchObject({
    code: "UNAUTHORIZED",
  });
  expect(await auth(`push --server ${broker.url}`)).toContain("In force on 1 server");
  expect(await auth("check client")).toMatch(/hosts: \[echo\] +may not +refuses/);
  expect(await auth("check host --creds ~/auth/creds/ada.creds", 1)).toContain("Missing: ");
  expect(await auth("rotate root")).toContain("ada.creds");
  expect(await auth("ls")).toContain("rotate root --retire");
  await auth("rotate root --retire");
  expect(await auth("policy --isolated false", 2)).toContain("does not move back");
  await auth("role remove host");
  expect(await auth("role add ~/roles.ts")).toContain("+ hosts: [echo]");

  await broker.stop();
  expect(await auth("revoke ada --timeout 100ms", 4)).toContain("not in force yet");
  expect(JSON.parse(await auth("ls --json"))).toMatchObject({ inForce: false, rotating: [] });
  await broker.restart();
  await auth("push");
  await expect(open(broker.url, { creds: path("auth/creds/ada.creds") })).rejects.toMatchObject({
    code: "UNAUTHORIZED",
  });
  await using admin = await open(broker.url, { creds: path("auth/creds/admin.creds") });
  const trail = await Array.fromAsync(
    admin.audit.read({ action: "auth" }),
    ({ action, target }) => `${action} ${target}`,
  );
  expect(trail.filter((one) => !one.startsWith("auth.check")).slice(-6)).toEqual([
    "auth.issue ada",
    "auth.rotate root",
    "auth.retire root",
    "auth.role host",
    "auth.role host",
    "auth.revoke ada",
  ]);
});

test("a mesh on a static nats.conf becomes signed and isolated, and keeps its tasks", async () => {
  await auth("init ~/roles.ts --external --protection none --isolated false");
  const config = async () =>
    `authorization { users: [{ user: admin, password: a }, { user: host, password: h\n${await auth("permissions host")} }] }`;
  await using broker = await startBroker({ config: await config() });
  const admin = `--user admin --password a --server ${broker.url}`;
  await auth(`push ${admin}`);
  await auth(`issue host --role host ${admin}`);
  await auth("check host --user host --password h --identity ~/auth/creds/host.identity");
  {
    await using plain = await open(broker.url, { user: "admin", password: "a" });
    const hosted = await plain.host(Echo, { say: (text) => text });
    expect(await auth(`policy --isolated true ${admin}`, 1)).toContain("The policy is as it was");
    await hosted.drain();
    await plain.submit(Echo, "say", "from before");
  }
  await auth(`policy --protection signed ${admin}`);
  await auth(`policy --isolated true ${admin}`);
  await broker.restart({ config: await config() });
  await auth(`push ${admin}`);
  await using host = await open(broker.url, {
    user: "host",
    password: "h",
    identity: path("auth/creds/host.identity"),
  });
  const say = vi.fn<(text: string) => string>((text) => text);
  await host.host(Echo, { say });
  await expect.poll(() => say.mock.calls[0]?.[0]).toBe("from before");
});

test("the JSON of a role fits a user of another operator", async () => {
  const provider = createOperator();
  await using broker = await startBroker({ config: provider.config });
  await auth("init ~/roles.ts --external");
  const permissions = JSON.parse(
    await auth("permissions host --principal one --format synadia"),
  ) as object;
  writeFileSync(path("admin.creds"), provider.user("admin"));
  writeFileSync(path("one.creds"), provider.user("one", { permissions }));
  await auth(`push --server ${broker.url} --creds ~/admin.creds`);
  await auth("issue one --role host --offline");
  expect(
    await auth("check host --creds ~/one.creds --identity ~/auth/creds/one.identity"),
  ).toContain("agrees");
  const allow = Array.from({ length: 400 }, (_, n) => `subject.${n}`);
  const creds = provider.user("long", { permissions: { pub: { allow } } });
  await expect(open(broker.url, { creds, timeout: "1s" })).rejects.toThrow(/control.line/);
});

test("dev --secure names the line that a role lacks, applies the edit, and keeps what is stored", async () => {
  const saveRole = (rights: string) =>
    writeFileSync(
      path("roles.ts"),
      `import { role } from "@plexus/core";
      export const clerk = role("clerk", { ${rights} });`,
    );
  saveRole("");
  writeFileSync(
    path("mesh.ts"),
    `import { clerk } from "./roles.ts";
    export default { mesh: "office", agents: { clerk: { module: "./clerk.ts", role: clerk } } };`,
  );
  writeFileSync(
    path("clerk.ts"),
    `import { connect } from "@plexus/mesh";
    await using mesh = await connect();
    const notes = await mesh.bucket("notes");
    const known = await notes.get("seen");
    await notes.put("seen", true);
    console.log(mesh.principal.role, known ? "is back" : "is new");`,
  );
  await using first = startShared(["dev", "--secure", "--port", "0"], {}, folder);
  await first.waitForLine('[{ bucket: "notes" }]', 50_000);
  saveRole('writes: [{ bucket: "notes" }]');
  await first.waitForLine(/clerk is (new|back)/, 50_000);
  expect((await plexus(["agents", "ls"], { cwd: folder })).stdout).toBe(
    "No agents in mesh office.\n",
  );
  {
    using _ = vi.spyOn(process, "cwd").mockReturnValue(folder);
    await using script = await connect();
    expect(script.principal?.name).toBe("admin");
  }
  await first.kill("SIGINT");
  await using second = startShared(["dev", "--secure", "--port", "0"], {}, folder);
  await second.waitForLine("clerk is back", 50_000);
  const [, pages, key] = /(http\S+)#\/\?sign-in=(\S+)/.exec(
    String((await second.lines().next()).value),
  )!;
  const ask = (headers: object) =>
    fetch(`${pages}api/data/states`, {
      method: "POST",
      headers: { "content-type": "application/json", ...headers },
    });
  expect([(await ask({})).status, (await ask({ "x-api-key": key })).status]).toEqual([401, 200]);
});
