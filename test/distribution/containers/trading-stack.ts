import { execFile } from "node:child_process";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { freePort } from "../../support/free-port.ts";
import { composeOf } from "./compose-tool.ts";
import type { Images } from "./images.ts";
import { OWN } from "./leftovers.ts";
import { buildPrometheus } from "./monitoring-images.ts";

const FILE = join(import.meta.dirname, "../../../packages/examples/trading/compose.yaml");
const PATIENCE_MS = 240_000;

export type TradingStack = Awaited<ReturnType<typeof tradingStack>>;

export async function docker(...args: string[]): Promise<string> {
  return (await promisify(execFile)("docker", args, { maxBuffer: 2 ** 28 })).stdout.trim();
}

export async function until(what: string, isSo: () => Promise<boolean>): Promise<void> {
  for (const endMs = Date.now() + PATIENCE_MS; !(await isSo()); await sleep(1_000)) {
    if (Date.now() > endMs) throw new Error(`waited in vain until ${what}`);
  }
}

/** Waits until a container has replayed the session since its last start. */
async function untilUpToDate(id: string): Promise<void> {
  const since = await docker("inspect", "--format", "{{.State.StartedAt}}", id);
  const says = async () => (await docker("logs", "--since", since, id)).includes("is up to date");
  await until(`${id} is up to date`, says);
}

/** The trading example's compose.yaml, without Grafana, of which no image can be built here. */
export async function tradingStack(images: Images, session: { rate: number; seconds: number }) {
  const ports = { nats: await freePort(), desk: await freePort(), prometheus: await freePort() };
  const compose = composeOf([FILE], {
    PLEXUS_IMAGE: images.plexus,
    NATS_IMAGE: images.nats,
    PROMETHEUS_IMAGE: await buildPrometheus(images),
    NATS_PORT: String(ports.nats),
    DESK_PORT: String(ports.desk),
    PROMETHEUS_PORT: String(ports.prometheus),
    TRADING_RATE: String(session.rate),
    TRADING_SECONDS: String(session.seconds),
    COMPOSE_HTTP_TIMEOUT: "300",
  });
  const project = `label=com.docker.compose.project=${OWN}`;

  /** The ids of a service's containers, oldest first. */
  async function containersOf(service: string): Promise<string[]> {
    const label = `label=com.docker.compose.service=${service}`;
    const ids = await docker("ps", "--all", "--quiet", "--filter", project, "--filter", label);
    return ids.split("\n").toReversed();
  }

  return {
    servers: `nats://127.0.0.1:${ports.nats}`,
    compose,
    containersOf,
    untilUpToDate,
    async up(): Promise<void> {
      const services = (await compose("config", "--services")).trim().split("\n");
      await compose("up", "--detach", "--no-build", ...services.filter((one) => one !== "grafana"));
    },
    /** Adds one container to a service, and waits until it is up to date. */
    async add(service: string): Promise<void> {
      const scale = `--scale=${service}=${(await containersOf(service)).length + 1}`;
      await compose("up", "--detach", "--no-build", "--no-deps", "--no-recreate", scale, service);
      await untilUpToDate((await containersOf(service)).at(-1)!);
    },
    /** The desk's counters, which are 0 until it has opened the session. */
    async figures() {
      const text = await (await fetch(`http://127.0.0.1:${ports.desk}/metrics`)).text();
      const read = (name: string) =>
        Number(new RegExp(`^trading_${name}_total\\S* (.+)`, "m").exec(text)?.[1] ?? 0);
      return {
        due: read("signals_due"),
        served: read("signals_served"),
        decided: read("signals_decided"),
        decisions: read("decisions"),
        decisionSeconds: read("decision_seconds"),
      };
    },
    /** The values of a Prometheus query. */
    async query(expr: string): Promise<{ metric: Record<string, string>; value: number }[]> {
      const url = `http://127.0.0.1:${ports.prometheus}/api/v1/query?query=${encodeURIComponent(expr)}`;
      const { data } = (await (await fetch(url)).json()) as {
        data: { result: { metric: Record<string, string>; value: [number, string] }[] };
      };
      return data.result.map(({ metric, value }) => ({ metric, value: Number(value[1]) }));
    },
    async [Symbol.asyncDispose](): Promise<void> {
      await compose("down", "--volumes", "--timeout", "0");
    },
  };
}
