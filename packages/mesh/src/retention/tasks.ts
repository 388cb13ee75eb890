import { ignoring } from "../base/expected-errors.ts";
import { EffectSweep } from "../durable/tasks/values/effect-sweep.ts";
import { keepWanted, keepWantedInTurn } from "../durable/tasks/values/result-keeper.ts";
import type { Session } from "../session.ts";
import { removeAge } from "../transport/tasks/task-retention.ts";
import { belongsTo } from "../transport/streams/mesh-streams.ts";
import { ageMsOf, giveAge, whoseAge } from "../transport/streams/stream-age.ts";
import { allQueues } from "./needed-events.ts";
import { Pass, type Tally } from "./pass.ts";

const KINDS = { results: ["results", "effects"], deadLetters: ["dead"] } as const;

/** Lists the streams that hold this kind of task data: the shared streams and those of isolated agents. */
export async function taskStreams(pass: Pass, kind: keyof typeof KINDS): Promise<string[]> {
  const { mesh } = pass.session;
  return (await pass.streams.list(`${mesh}.>`, { skipSilent: true }))
    .filter((info) => belongsTo(mesh, info) && isTaskStream(mesh, kind, info.config.name))
    .map(({ config }) => config.name);
}

export function isTaskStream(mesh: string, kind: keyof typeof KINDS, name: string): boolean {
  return KINDS[kind].some((one) => name.split("~")[0] === `${mesh}-${one}`);
}

/** Sets a stream's maximum message age. A stream of effects must not have an age, so its old effects are swept instead. */
export async function limitAge(
  pass: Pass,
  stream: string,
  ageMs: number,
  tally: Tally,
): Promise<void> {
  const [info, aged] = [await pass.streams.info(stream), await pass.aged(stream, ageMs)];
  if (info === undefined || aged === undefined) return;
  if (info.config.subjects[0]!.endsWith(".effect.>")) {
    const { link } = pass.runtime;
    if (!pass.dryRun && !(await removeAge(link, info)))
      tally.problem = "The broker has refused to remove the stream's age.";
    Object.assign(tally, await new EffectSweep(pass.js, stream, pass.runtime).run(ageMs, pass));
    return;
  }
  const queue = (await pass.ask(() => allQueues(pass))).find(
    ({ store }) => store.results === stream,
  );
  // A full store has no room for a copy until this prune has freed some.
  if (queue && !pass.dryRun)
    await pass.ask(() => keepWanted(queue, ageMs)).catch(ignoring("LIMIT_EXCEEDED"));
  if (ageMsOf(info) === ageMs && whoseAge(info) === "prune") return;
  const lastOld = await pass.lastOld(stream, aged);
  const old = Math.max(0, Math.min(lastOld - aged.first + 1, info.state.messages));
  if (!pass.dryRun) {
    if (!pass.once) await giveAge(pass.streams, info, ageMs, "prune");
    else if (old > 0) await pass.purge(stream, ">", lastOld);
  }
  tally.deleted = old;
  tally.bytes = old * aged.bytes;
}

/** Looks after the copies of results in all queues, which a role can do only for its own work. */
export async function keepAllWanted(session: Session): Promise<void> {
  using pass = new Pass(session, "prune", {});
  for (const queue of await allQueues(pass)) await keepWantedInTurn(queue);
}
