// The host of an agent whose entry in the mesh file has a command and no module.
import { randomUUID } from "node:crypto";
import { dirname } from "node:path";
import { MeshError, quote, type Agent, type Entity } from "@plexus/core";
import { forward, readDescription } from "@plexus/gateway";
import { openModels, type ModelsOptions } from "@plexus/llm";
import { connect, type HostOptions } from "@plexus/mesh";
import { UsageError } from "../terminal/exit-codes.ts";
import { freePort, startService } from "./command.ts";

/** The option `host` of an agent that has a `command` and no `module`. */
export interface StockHostOptions extends HostOptions {
  /** The options of `openModels`. Default: the model that `PLEXUS_LLM_MODEL` names, or else none. */
  readonly models?: ModelsOptions;
  /** The contracts of the agents and entities that the service uses, but does not declare. */
  readonly remote?: readonly (Agent | Entity)[];
  /** The path at which a larger application mounts the agent, such as `/desk`. Default: none. */
  readonly path?: string;
}

interface Entry {
  readonly command?: readonly string[] | undefined;
  readonly host?: StockHostOptions | undefined;
}

/** A service that runs for this process alone. */
interface OwnService extends AsyncDisposable {
  readonly url: string;
  readonly secret: string;
  readonly description: unknown;
}

/** Starts an entry's service on a port of its own, and reads its description. */
export async function openService(
  { command = [], host }: Entry,
  meshFile: string,
  signal?: AbortSignal,
): Promise<OwnService> {
  const [port, secret] = [await freePort(), randomUUID()];
  const url = new URL(`${host?.path ?? ""}/`.replace(/\/+$/, "/"), `http://127.0.0.1:${port}`);
  const env = { SERVICE_PORT: port, SERVICE_SECRET: secret };
  await using stack = new AsyncDisposableStack();
  stack.use(await startService({ command, cwd: dirname(meshFile), env }, [url], signal));
  const response = await fetch(url, { headers: { authorization: `Bearer ${secret}` } });
  const description: unknown = await response.json().catch(() => undefined);
  if (!response.ok || description === undefined)
    throw new UsageError(
      `The service has answered GET ${url.pathname} with ${response.status}, and not with its description. Name the path of its agent in host.path, or a host of your own in module.`,
    );
  const running = stack.move();
  return {
    url: url.href,
    secret,
    description,
    [Symbol.asyncDispose]: () => running.disposeAsync(),
  };
}

/** Hosts the agent that a service describes. Disposing the result drains it. */
export async function hostService(
  { url, secret, description }: OwnService,
  host: StockHostOptions = {},
): Promise<AsyncDisposable> {
  const { models: given, remote = [], path: _, ...options } = host;
  const { agent, uses } = readDescription(description);
  const missing = uses.remote.find((name) => !remote.some((one) => one.name === name));
  if (missing !== undefined) {
    const text = `The service uses ${quote(missing)}. Add that contract to host.remote in the mesh file.`;
    throw new MeshError("INVALID_CONTRACT", text);
  }
  await using stack = new AsyncDisposableStack();
  const mesh = await connect({ name: agent.name });
  stack.defer(() => mesh.close());
  const hasModels = given !== undefined || Boolean(process.env["PLEXUS_LLM_MODEL"]);
  const usable = {
    secret,
    models: hasModels ? stack.use(await openModels({ fleet: mesh, ...given })) : undefined,
    emits: uses.topics,
    states: uses.states,
    calls: [...uses.agents, ...remote.filter((one) => one.kind === "agent")],
    entities: remote.filter((one) => one.kind === "entity"),
  };
  const handlers = Object.keys(agent.capabilities).map(
    (name) => [name, forward(url + name, usable)] as const,
  );
  stack.use(await mesh.host(agent, Object.fromEntries(handlers), options));
  return stack.move();
}
