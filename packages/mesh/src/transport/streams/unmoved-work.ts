import { createSubjects } from "@plexus/core";
import type { Link } from "../connection/link.ts";
import { Streams } from "./streams.ts";

const API_TIMEOUT_MS = 2_000;

/** Among the isolated agents and entities that own these streams, those that still have work waiting in a shared stream. */
export async function withUnmovedWork(link: Link, own: readonly string[]): Promise<string[]> {
  const streams = new Streams(link, API_TIMEOUT_MS, 0);
  const subjects = createSubjects(link.mesh);
  const found: string[] = [];
  for (const stream of own) {
    const [shared = "", name] = stream.split("~");
    const ofTasks = shared === subjects.stream("tasks");
    if (name === undefined || (!ofTasks && shared !== subjects.stream("commands"))) continue;
    const work = ofTasks ? subjects.task(name, "*", "*", "*", "*") : `${link.mesh}.cmd.${name}.*`;
    if (await streams.holds(shared, work)) found.push(name);
  }
  return found;
}
