import { randomBytes } from "node:crypto";
import { connect } from "node:net";
import { startBroker, reviveBroker } from "@plexus/local";
import { connect as connectMesh, eraseMesh, type Mesh } from "@plexus/mesh";
import { forgetAccess } from "../arguments/access-options.ts";
import { joinMesh, readableLog, serverOptions } from "../arguments/mesh-options.ts";
import { startSecured, type Secured } from "./secured.ts";
import {
  CONSOLE,
  localConsole,
  localConsoleRole,
  type LocalConsole,
  type Notice,
} from "../console/local.ts";
import { reviewAudit, type DemoAudit, type DemoSecurity } from "./security.ts";

/** The broker a demo runs on. */
export interface DemoBroker extends AsyncDisposable {
  /** The URL to connect to, which may contain credentials. */
  readonly url: string;
  /** The URL without credentials, for display. */
  readonly address: string;
  readonly version: string;
  /** Name of the mesh: on a shared broker, one that no other demo uses. */
  readonly mesh: string;
  /** Kills the demo's own broker with SIGKILL. The broker restarts with its stored data. Undefined for an external broker. */
  readonly kill: (() => Promise<void>) | undefined;
  /** The environment with which a process finds the mesh; on a secured broker, with new credentials of this name and role. */
  accessFor(name: string, role: string): Promise<Record<string, string>>;
  /** Connects this process; on a secured broker, in this role. */
  join(role: string): Promise<Mesh>;
  /** Serves the console on its own connection, and prints its URL. Resolves to undefined if the console cannot start. */
  console(notice?: Notice): Promise<(LocalConsole & { readonly mesh: Mesh }) | undefined>;
  /** Verifies the audit trail of a secured broker, and prints a summary. */
  audit(): Promise<DemoAudit | undefined>;
}

const ERASE_MS = 5_000;

/**
 * Starts a broker, or uses the one at `server` and erases the demo's mesh there on disposal. `say` reports the death of a started broker.
 * @param security applies only to a broker that this function starts
 */
export async function demoBroker(
  server: string | undefined,
  say: (line: string) => void,
  security?: DemoSecurity,
): Promise<DemoBroker> {
  if (server !== undefined) {
    const { servers, ...credentials } = serverOptions(server);
    const mesh = `demo-${randomBytes(3).toString("hex")}`;
    const version = await serverVersion(new URL(servers[0] ?? ""));
    return {
      url: server,
      address: servers.join(","),
      version: version ?? "unknown",
      mesh,
      kill: undefined,
      ...brokerAccess(server, mesh, say),
      console: (notice) => announced(serveConsole(server, mesh, true, notice), say),
      async [Symbol.asyncDispose]() {
        if (version === undefined) return; // no server has answered, so nothing was left there
        await eraseMesh(mesh, { servers, ...credentials, timeoutMs: ERASE_MS }).catch(
          (error: Error) => say(error.message),
        );
      },
    };
  }
  forgetAccess();
  const mesh = "demo";
  const secured =
    security &&
    (await startSecured([...security.roles, await localConsoleRole(security.roles)], {
      mesh,
      protection: security.protection,
      log: { ...readableLog(say), warn: () => undefined },
    }));
  const broker = secured?.brokers[0] ?? (await startBroker({ jetstream: true }));
  const stopReviving = reviveBroker(broker, say);
  return {
    url: broker.url,
    address: broker.url,
    version: broker.version,
    mesh,
    ...brokerAccess(broker.url, mesh, say, secured),
    console: async (notice) =>
      announced(
        serveConsole(
          broker.url,
          mesh,
          Boolean(secured),
          notice,
          await secured?.issue(CONSOLE, CONSOLE),
        ),
        say,
      ),
    kill: () => broker.kill(),
    async [Symbol.asyncDispose]() {
      await stopReviving();
      await (secured ?? broker)[Symbol.asyncDispose]();
    },
  };
}

async function announced<T extends LocalConsole>(
  starting: Promise<T>,
  say: (line: string) => void,
) {
  const served = await starting.catch((error: Error) => {
    say(`No console: ${error.message}`);
    return undefined;
  });
  if (served) say(`Console: ${served.url}`);
  return served;
}

async function serveConsole(
  server: string,
  name: string,
  keyed: boolean,
  notice?: Notice,
  creds?: string,
) {
  await using opening = new AsyncDisposableStack();
  const mesh = opening.use(
    await connectMesh({
      ...serverOptions(server),
      ...(creds && { creds }),
      mesh: name,
      name: CONSOLE,
      http: false,
      log: readableLog(() => undefined),
    }),
  );
  const served = opening.use(await localConsole(mesh, { right: "write", keyed, server, notice }));
  const opened = opening.move();
  return { ...served, mesh, [Symbol.asyncDispose]: () => opened.disposeAsync() };
}

function brokerAccess(
  server: string,
  mesh: string,
  say: (line: string) => void,
  secured?: Secured,
): Pick<DemoBroker, "accessFor" | "join" | "audit"> {
  return {
    accessFor: async (name, role) => ({
      PLEXUS_SERVERS: server,
      PLEXUS_MESH: mesh,
      ...(secured && { PLEXUS_CREDS: await secured.issue(name, role) }),
    }),
    audit: async () => secured && (await reviewAudit(secured.admin, say)),
    async join(role) {
      if (secured) process.env["PLEXUS_CREDS"] = await secured.issue(role, role); // as --creds does
      return joinMesh({ server, mesh }, say);
    },
  };
}

/** Reads the version from a NATS server's first line, `INFO {"version":…}`. Never rejects: `connect` reports an unreachable server. */
function serverVersion({ hostname, port }: URL): Promise<string | undefined> {
  return new Promise((resolve) => {
    const socket = connect({ host: hostname, port: Number(port === "" ? 4222 : port) });
    let text = "";
    const end = (): void => {
      socket.destroy();
      resolve(/"version":"([^"]+)"/.exec(text)?.[1]);
    };
    socket.setTimeout(2_000, end);
    socket.on("error", end);
    socket.on("close", end);
    socket.on("data", (data) => {
      text += data.toString("utf8");
      if (text.includes("\r\n")) end();
    });
  });
}
