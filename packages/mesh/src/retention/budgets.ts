import { mapConcurrently, unescapeKey } from "@plexus/core";
import { allowExpiry, expireKey } from "./expiring-keys.ts";
import { neededBudgets } from "./letter-needs.ts";
import { CONCURRENCY, type Pass, type Tally } from "./pass.ts";

interface Key {
  readonly subject: string;
  readonly sequence: number;
  readonly storedAt: number;
  readonly isOld: boolean;
  readonly isRemoved: boolean;
}

/** Matches single-use budgets, the only ones that are deleted. Mesh, agent, tenant, user and custom-named budgets are kept. */
const OF_ONE_USE = /^(?:(?:day|month):run|run|request|turn|chat):/;

/** Deletes old single-use budgets, and the delete markers that finished processes have left in any budget. */
export async function pruneBudgets(pass: Pass, ageMs: number, tally: Tally): Promise<void> {
  const { subjects } = pass.runtime;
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
    const key = { subject, sequence, storedAt, isOld: storedAt <= aged.cutoff, isRemoved };
    budgets.getOrInsertComputed(name, () => []).push(key);
  }
  const isNeeded = await neededBudgets(pass, ageMs);
  const due = [...budgets].flatMap(([name, keys]) => {
    const whole =
      OF_ONE_USE.test(name) &&
      keys.every(({ isOld, storedAt }) => isOld && !isNeeded(name, storedAt));
    // Delete the budget's own key first. If that key has changed meanwhile, the records of the processes that use it are still needed.
    const going = whole
      ? keys.toSorted((a, b) => a.subject.length - b.subject.length)
      : keys.filter(({ isOld, isRemoved }) => isOld && isRemoved);
    return going.length > 0 ? [{ whole, going }] : [];
  });
  if (due.length > 0) await allowExpiry(pass, stream);
  await mapConcurrently(due, CONCURRENCY, async ({ whole, going }) => {
    pass.throwIfCanceled();
    for (const key of going) {
      if (!(await expireKey(pass, stream, key))) return;
      tally.bytes += aged.bytes;
    }
    if (whole) tally.deleted++;
  });
}
