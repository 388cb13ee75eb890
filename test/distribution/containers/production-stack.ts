import { execFile } from "node:child_process";
import { chmodSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { freePort } from "../../support/free-port.ts";
import { Project, env as usual, root } from "../install/project.ts";
import { buildBuilder } from "./builder-image.ts";
import { tool } from "./compose-tool.ts";
import type { Images } from "./images.ts";
import { OWN } from "./leftovers.ts";
import { buildPrometheus } from "./monitoring-images.ts";

const PAGE = readFileSync(join(root, "docs/operating/production.md"), "utf8");
const BLOCKS = [...PAGE.matchAll(/```(?:sh|ts)\n(.*?)\n```/gs)].map(([, lines]) =>
  lines!.split("\n"),
);

/** Returns the lines of the block of "Going to production" that contains this text. */
export function pageBlock(text: string): string[] {
  const block = BLOCKS.find((lines) => lines.some((line) => line.includes(text)));
  if (block === undefined) throw new Error(`The page has no command with "${text}".`);
  return block;
}

/** A new project of the template `tickets`, whose compose.production.yaml uses local images. */
export async function productionStack(images: Images, variables: Record<string, string> = {}) {
  await using opened = new AsyncDisposableStack();
  const project = opened.use(new Project());
  await project.init("--template", "tickets", "--no-install");
  chmodSync(project.folder, 0o755);
  const ports = [await freePort(), await freePort(), await freePort()];
  const metrics = await freePort();
  const env = {
    ...usual,
    ...Object.fromEntries(ports.map((port, at) => [`NATS_PORT_${at + 1}`, String(port)])),
    COMPOSE: tool!.join(" "),
    COMPOSE_PROJECT_NAME: `${OWN}-production`,
    COMPOSE_HTTP_TIMEOUT: "400",
    DOCKER_BUILDKIT: "0",
    NODE_BUILDER: await buildBuilder(project, images),
    NODE_IMAGE: images.base,
    NATS_IMAGE: images.nats,
    PROMETHEUS_IMAGE: await buildPrometheus(images),
    PROMETHEUS_PORT: String(metrics),
    ...variables,
  };
  /** Runs a line of a shell in the project, with the Compose that this machine has. */
  const shell = async (line: string): Promise<string> => {
    const local = line.replaceAll("docker compose", env.COMPOSE);
    const options = { cwd: project.folder, env, maxBuffer: 2 ** 28 };
    return (await promisify(execFile)("sh", ["-c", local], options)).stdout;
  };
  const compose = (line: string) => shell(`docker compose -f compose.production.yaml ${line}`);
  opened.defer(async () => {
    await compose("down --volumes --rmi local --timeout 0");
    // Compose knows nothing of the names that deploy.sh gives to the previous images.
    const named = `docker images --format '{{.Repository}}' "$COMPOSE_PROJECT_NAME*"`;
    await shell(`${named} | xargs --no-run-if-empty docker rmi`);
  });
  const all = opened.move();
  return {
    project,
    shell,
    compose,
    servers: ports.map((port) => `nats://127.0.0.1:${port}`).join(","),
    /** The series that Prometheus has for a query now. */
    async query(text: string) {
      const url = `http://127.0.0.1:${metrics}/api/v1/query?query=${encodeURIComponent(text)}`;
      const { data } = (await (await fetch(url)).json()) as {
        data: { result: { metric: Record<string, string>; value: [number, string] }[] };
      };
      return data.result;
    },
    [Symbol.asyncDispose]: () => all.disposeAsync(),
  };
}

export type ProductionStack = Awaited<ReturnType<typeof productionStack>>;
