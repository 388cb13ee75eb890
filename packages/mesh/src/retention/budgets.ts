import { MeshError, getOrInsert, isMeshError, mapConcurrently, unescapeKey } from "@plexus/core";
import { stallsOnTtl } from "../transport/stores/key-value-stream.ts";
import { CONCURRENCY, type Pass, type Tally } from "./pass.ts";

interface Key {
  readonly subject: string;
  readonly sequence: number;
  readonly isOld: boolean;
  readonly isRemoved: boolean;
}

/** Matches single-use budgets, the only ones that are deleted. Mesh, agent, tenant, user and custom-named budgets are kept. */
const OF_ONE_USE = /^(?:(?:day|month):run|run|request|turn|chat):/;
const REMOVAL = { "KV-Operation": "DEL", "Nats-TTL": "1s" };

/**
 * Deletes old single-use budgets, and the delete markers that finished processes have left in any budget. The bucket forbids purges, so
 * each key is overwritten with an expiring marker. That conditional write fails if a process has just written the key.
 */
export async function pruneBudgets(pass: Pass, ageMs: number, tally: Tally): Promise<void> {
  const { link, subjects } = pass.runtime;
  const [stream, prefix] = [`KV_${subjects.mesh}-budgets`, `$KV.${subjects.mesh}-budgets.`];
  const aged = await pass.aged(stream, ageMs);
  if (aged === undefined) return;
  // A budget has a key of its own, and `<budget>~<holder>` or `<budget>.<holder>` for each process that uses it.
  const budgets = new Map<string, Key[]>();
  for (let next = 1; ;) {
    pass.throwIfCanceled();
    const from = next;
    const message = await pass.ask(() => pass.js.next(stream, `${prefix}>`, from));
    if (message === undefined) break;
    const { subject, sequence, storedAt } = message;
    next = sequence + 1;
    if (message.header("Nats-TTL") !== undefined) continue;
    const name = (unescapeKey(subject.slice(prefix.length).split(".")[0]!) ?? "").split("~")[0]!;
    const isRemoved = message.header("KV-Operation") !== undefined;
    const key = { subject, sequence, isOld: storedAt <= aged.cutoff, isRemoved };
    getOrInsert(budgets, name, () => []).push(key);
  }
  const due = [...budgets].flatMap(([name, keys]) => {
    const whole = OF_ONE_USE.test(name) && keys.every(({ isOld }) => isOld);
    // Delete the budget's own key first. If that key has changed meanwhile, the records of the processes that use it are still needed.
    const going = whole
      ? keys.toSorted((a, b) => a.subject.length - b.subject.length)
      : keys.filter(({ isOld, isRemoved }) => isOld && isRemoved);
    return going.length > 0 ? [{ whole, going }] : [];
  });
  if (due.length > 0 && !pass.dryRun) await allowExpiry(pass, stream);
  await mapConcurrently(due, CONCURRENCY, async ({ whole, going }) => {
    pass.throwIfCanceled();
    for (const { subject, sequence } of going) {
      const options = { headers: REMOVAL, expect: { sequence } };
      let writes = 0;
      const remove = () => (
        writes++,
        pass.js.publish(link.toBucket(subject), new Uint8Array(0), options)
      );
      try {
        if (!pass.dryRun) await pass.ask(remove);
      } catch (error) {
        if (!isMeshError(error, "CONFLICT")) throw error;
        if (writes === 1) return;
        // A retried write may conflict with the delete marker of its own first attempt, and that marker may have expired since.
        const found = await pass.ask(() => pass.js.last(stream, subject));
        if (found && found.header("KV-Operation") === undefined) return;
      }
      tally.bytes += aged.bytes;
    }
    if (whole) tally.deleted++;
  });
}

async function allowExpiry({ runtime, streams }: Pass, stream: string): Promise<void> {
  if (stallsOnTtl(runtime.link)) {
    throw new MeshError(
      "INCOMPATIBLE_BROKER",
      "Deleting budgets needs nats-server 2.14.5 or newer.",
    );
  }
  const info = await streams.info(stream);
  if (info?.config.allow_msg_ttl !== true) await streams.update(stream, { allow_msg_ttl: true });
}
