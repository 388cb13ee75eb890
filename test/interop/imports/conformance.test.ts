import { execFile } from "node:child_process";
import { once } from "node:events";
import { createServer, type AddressInfo } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { discoverOAuthServerInfo } from "@modelcontextprotocol/client";
import { isMeshError, sleep } from "@plexus/core";
import { loginLink, startGateway } from "@plexus/gateway";
import type { Mesh } from "@plexus/mesh";
import { describe, expect, test } from "vitest";
import { useMeshes } from "../../support/mesh.ts";
import { sized } from "../../support/size.ts";
import { warningLog, type Warning } from "./log.ts";

// The official runner plays the servers. The client is a gateway that imports each; the test is only its operator and its caller.

interface Given {
  readonly client_id?: string;
  readonly client_secret?: string;
  readonly private_key_pem?: string;
  readonly valid_jwt?: string;
  readonly idp_client_id?: string;
  readonly idp_id_token?: string;
  readonly idp_token_endpoint?: string;
  readonly toolCalls?: { name: string; arguments: object }[];
}

const t = useMeshes();
const runner = join(
  import.meta.dirname,
  "../../../node_modules/@modelcontextprotocol/conformance/dist/index.js",
);
let imports = 0;

async function oauthOf(scenario: string, url: string, given: Given) {
  if (!scenario.startsWith("auth/")) return undefined;
  return {
    login: !/client-credentials|wif|enterprise/.test(scenario),
    dpop: scenario.includes("dpop"),
    ...(given.valid_jwt && { assertion: () => `${given.valid_jwt}\n` }),
    ...(given.idp_id_token && {
      enterprise: {
        tokenEndpoint: given.idp_token_endpoint!,
        clientId: given.idp_client_id!,
        idToken: () => given.idp_id_token!,
      },
    }),
    clientMetadataUrl: "https://conformance-test.local/client-metadata.json",
    clientId: given.client_id,
    clientSecret: given.client_secret,
    privateKey: given.private_key_pem,
    issuer: given.client_id && (await discoverOAuthServerInfo(url)).authorizationServerUrl,
  };
}

/** Opens the link that the log asks for, as a person does. False: there is none. */
async function logIn(mesh: Mesh, warnings: Warning[]): Promise<boolean> {
  const at = warnings.findIndex(({ login }) => login);
  if (at < 0) return false;
  const page = await fetch((await loginLink(mesh, warnings.splice(at, 1)[0]!.login!))!);
  const text = await page.text();
  if (!page.ok) throw new Error(text);
  return true;
}

async function callsOf(mesh: Mesh, agent: string) {
  const { capabilities } = (await mesh.agents.inspect(mesh.agents.list(agent)[0]!.instance))
    .description;
  const values: Record<string, unknown> = {
    number: 2,
    string: "text",
    object: capabilities["json_schema_2020_12_tool"]?.input,
  };
  return Object.entries(capabilities).map(([name, { input }]) => {
    const { required = [], properties } = input as {
      required?: string[];
      properties: Record<string, { type: string }>;
    };
    const fields = required.map((key) => [key, values[properties[key]!.type] ?? {}]);
    return { name, arguments: Object.fromEntries(fields) as object };
  });
}

async function play(scenario: string, url: string, given: Given): Promise<void> {
  const agent = `server-${imports++}`;
  const { log, warnings } = warningLog();
  const oauth = await oauthOf(scenario, url, given);
  const skills = scenario.startsWith("sep-2640");
  await using mesh = await t.join({ log });
  await using _ = await startGateway(mesh, {
    port: 0,
    agents: [],
    webhooks: false,
    import: { mcp: { [agent]: { url, oauth, skills, answer: () => ({}) } } },
  });
  while (mesh.agents.list(agent).length === 0) {
    const failure = warnings.find(({ reason }) => reason && !reason.includes("open the link"));
    if (failure?.reason?.includes("has no capability")) return;
    if (failure) throw new Error(failure.reason);
    if (!(await logIn(mesh, warnings))) await sleep(20);
  }
  if (scenario === "json-schema-ref-no-deref") return; // its server only lists
  const call = (name: string, input: object): Promise<unknown> =>
    mesh.agents.invoke(agent, name, input).catch(async (error: unknown) => {
      if (isMeshError(error, "UNAUTHORIZED") && (await logIn(mesh, warnings)))
        return call(name, input);
      throw error;
    });
  if (skills) {
    const [{ uri: skill }] = (await call("skills_list", {})) as [{ uri: string }];
    if (!scenario.endsWith("no-prefetch"))
      await call("skills_read", { skill, file: "references/FORMS.md" });
    return;
  }
  const calls = given.toolCalls ?? (await callsOf(mesh, agent));
  await Promise.all(calls.map((one) => call(one.name, one.arguments)));
}

/** Runs the runner, and resolves with what it prints and the scenarios that the gateway gave up. */
async function conformance(...selection: string[]) {
  const givenUp: Record<string, string> = {};
  let turn = Promise.resolve();
  await using desk = createServer((socket) => {
    createInterface(socket).once("line", (line) => {
      const [scenario, url, given] = JSON.parse(line) as [string, string, Given | null];
      // One at a time: a scenario measures how soon the client reconnects.
      turn = turn.then(async () => {
        await play(scenario, url, given ?? {}).catch((error: Error) => {
          givenUp[scenario] = error.message;
        });
        return void socket.end(scenario in givenUp ? "given up\n" : "ok\n");
      });
    });
  }).listen(0, "127.0.0.1");
  await once(desk, "listening");
  const command = `bash hand-over.sh ${(desk.address() as AddressInfo).port}`;
  const args = [runner, "client", "--command", command, "--timeout", "55000", ...selection];
  const { failed, output } = await new Promise<{ failed: boolean; output: string }>((resolve) => {
    execFile(process.execPath, args, { cwd: import.meta.dirname }, (error, out, err) =>
      resolve({ failed: error !== null, output: err + out }),
    );
  });
  if (failed) throw new Error(output.slice(-5_000) + JSON.stringify(givenUp));
  return { output, givenUp: Object.keys(givenUp).toSorted() };
}

/** In these the server misbehaves, and a client passes by giving up. */
const REFUSED = [
  "iss-normalized",
  "iss-supported-missing",
  "iss-unexpected",
  "iss-wrong-issuer",
  "metadata-issuer-mismatch",
  "resource-mismatch",
  "scope-retry-limit",
].map((name) => `auth/${name}`);
const FORGED_SKILLS = ["digest", "frontmatter", "size"].map(
  (name) => `sep-2640-client-verify-${name}`,
);

test("the gateway passes all client scenarios: of both eras, of earlier ones, and of extensions", async () => {
  // A scenario that both eras have runs in that of 2025-11-25.
  const { output, givenUp } = await conformance("--suite", "all");
  expect(output).toMatch(/Total: \d+ passed, 0 failed, 0 warnings/);
  expect(output.match(/^✓ /gm)).toHaveLength(48);
  expect(output.match(/^✓ sep-2640-client-\S+ [1-9]\d* passed/gm)).toHaveLength(4);
  expect(givenUp).toEqual([...REFUSED, ...FORGED_SKILLS]);
});

// The test above has each of these scenarios, and 17 of them in this era.
describe.each(sized([], ["2026-07-28"]))("in the era %s", (era) => {
  test("the gateway passes all client scenarios", async () => {
    const { output, givenUp } = await conformance("--suite", "all", "--spec-version", era);
    expect(output).toMatch(/Total: \d+ passed, 0 failed, 0 warnings/);
    expect(output.match(/^✓ /gm)).toHaveLength(33);
    expect(givenUp).toEqual(REFUSED);
  });
});
