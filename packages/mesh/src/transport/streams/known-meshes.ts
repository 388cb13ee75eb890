import type { Link } from "../connection/link.ts";
import { belongsTo } from "./mesh-streams.ts";
import { Streams } from "./streams.ts";

const API_TIMEOUT_MS = 2_000;
const REGISTRY = /^KV_(.+)-registry$/;

/** The meshes that a broker keeps, by their registries. None if this process may not list streams. */
export async function knownMeshes(link: Link): Promise<string[]> {
  const found = await new Streams(link, API_TIMEOUT_MS, 0).list("$KV.>").catch(() => []);
  return found.flatMap(({ config }) => REGISTRY.exec(config.name)?.[1] ?? []).toSorted();
}

/** True if the broker has streams of a mesh. After a restart or restore they exist without a registry, until a process joins. */
export async function hasStreams(link: Link, mesh: string): Promise<boolean> {
  const streams = new Streams(link, API_TIMEOUT_MS, 0);
  for (const subject of [`${mesh}.>`, `$KV.${mesh}-leases.>`]) {
    const found = await streams.list(subject).catch(() => []);
    if (found.some((info) => belongsTo(mesh, info))) return true;
  }
  return false;
}
