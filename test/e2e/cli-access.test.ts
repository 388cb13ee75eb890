import { cpSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { startBroker, type Broker } from "@plexus/testing";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { createAuthority, type Authority } from "../support/certificates.ts";
import { plexus, startShared } from "../support/cli.ts";
import { createOperator } from "../support/operator.ts";

let authority: Authority;
let broker: Broker;
let folder: string;
let access: string[];
let creds: string;

/** A broker as managed ones are: users with JWTs, TLS with an authority that the system does not know. */
beforeAll(async () => {
  authority = createAuthority();
  const { cert, key } = authority.issue("server", "DNS:localhost,IP:127.0.0.1");
  const operator = createOperator();
  const tls = { cert_file: cert, key_file: key };
  broker = await startBroker({ config: { ...operator.config, tls } });
  creds = join(authority.folder, "alice.creds");
  writeFileSync(creds, operator.user("alice"));
  access = [
    "--server",
    `tls://localhost:${broker.port}`,
    "--tlsca",
    authority.ca,
    "--creds",
    creds,
  ];
  folder = mkdtempSync(join(import.meta.dirname, ".cli-access-")); // inside the repository, to find its packages
  cpSync(join(import.meta.dirname, "fixtures"), folder, { recursive: true });
  const agents = { greeter: { module: "./greeter.ts" } };
  writeFileSync(join(folder, "mesh.ts"), `export default ${JSON.stringify({ agents })};`);
});
afterAll(async () => {
  await broker[Symbol.asyncDispose]();
  authority[Symbol.dispose]();
  rmSync(folder, { recursive: true, force: true });
});

describe("the options that log in", () => {
  test("stand before a command or behind it, or in the environment", async () => {
    expect(await plexus(["agents", "ls", ...access])).toMatchObject({ code: 0 });
    expect(await plexus([...access, "locks"])).toMatchObject({ code: 0 });
    const env = {
      PLEXUS_SERVERS: `nats://localhost:${broker.port}`,
      PLEXUS_TLS_CA: authority.ca,
      PLEXUS_CREDS: creds,
    };
    expect(await plexus(["agents", "ls"], { env })).toMatchObject({ code: 0 });
  });

  test("hold before credentials in --server and in the environment", async () => {
    const env = { PLEXUS_USER: "nobody", PLEXUS_PASSWORD: "x", PLEXUS_TOKEN: "y" };
    const named = access.with(1, `tls://me:wrong@localhost:${broker.port}`);
    expect(await plexus(["agents", "ls", ...named], { env })).toMatchObject({ code: 0 });
  });

  test("that name what cannot be used are a mistake in the command line", async () => {
    const { code, stderr } = await plexus(["agents", "ls", ...access.with(5, "/no/such.creds")]);
    expect(stderr).toMatch(/--creds\) \/no\/such\.creds: there is no such file/);
    expect(code).toBe(2);
  });

  test("are handed on to the processes of `plexus dev`", async () => {
    const args = ["dev", join(folder, "mesh.ts"), "--no-watch", "--json", ...access];
    await using dev = startShared(args, {}, folder);
    const seen: string[] = [];
    for await (const line of dev.lines()) {
      seen.push(line);
      if (line.includes('"ready"')) break;
    }
    expect(seen.at(-1)).toContain('"ready"');
    expect(seen.join("\n")).not.toContain("-----BEGIN ");
    await dev.kill("SIGINT");
  });
});

test("`plexus dev` with a broker of its own pays no heed to credentials in the environment", async () => {
  const env = { PLEXUS_CREDS: creds, PLEXUS_TLS_CA: authority.ca, PLEXUS_INBOX_PREFIX: "_INBOX_a" };
  const args = ["dev", join(folder, "mesh.ts"), "--no-watch", "--json", "--port", "0"];
  await using dev = startShared(args, env, folder);
  let last = "";
  for await (const line of dev.lines()) {
    last = line;
    if (line.includes('"ready"')) break;
  }
  expect(last).toContain('"ready"');
  await dev.kill("SIGINT");
});

test("--user alone is a token, with --password a user", async () => {
  await using tokens = await startBroker({ config: { authorization: { token: "s3cret" } } });
  const list = ["agents", "ls", "--server", tokens.url, "--user", "s3cret"];
  expect(await plexus(list)).toMatchObject({ code: 0 });
  const authorization = { users: [{ user: "me", password: "p@%" }] };
  await using users = await startBroker({ config: { authorization } });
  const login = ["agents", "ls", "--server", users.url, "--user", "me"];
  expect(await plexus([...login, "--password", "p@%"])).toMatchObject({ code: 0 });
  expect(await plexus(login, { env: { PLEXUS_PASSWORD: "p@%" } })).toMatchObject({ code: 0 });
  expect(await plexus([...login, "--password", "no"])).toMatchObject({ code: 4 });
});
