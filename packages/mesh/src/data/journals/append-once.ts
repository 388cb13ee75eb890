import { LANGGRAPH_PREFIX, type Work } from "@plexus/core";
import { afterStallCheck, senderOf } from "../../runtime/send-once.ts";
import { storedIds } from "../../transport/jetstream/stored-ids.ts";
import type { Append, Appended } from "./append.ts";
import { eventId } from "./record.ts";
import type { JournalServices } from "./services.ts";

/**
 * Stores appends that belong together. In work that may run again they are recorded, because the broker soon forgets ids.
 * @param given the ids that the handler has given to the appends
 */
export function appendOnce(
  work: Work,
  services: JournalServices,
  journal: string,
  appends: readonly [Append, ...Append[]],
  given: readonly (string | undefined)[],
  write: (appends: readonly Append[]) => Promise<Appended[]>,
): Promise<Appended[]> {
  // A checkpointer's appends follow from what it has read, so it repeats none.
  if (journal.startsWith(LANGGRAPH_PREFIX)) return write(appends);
  const id = given.includes(undefined) ? undefined : appends.map((one) => one.id).join(" ");
  const once = senderOf(work, id, work.task?.followUps(id));
  if (once === undefined) return afterStallCheck(work, () => write(appends));
  let sent: readonly Append[] = appends;
  const withId = (own: string) =>
    (sent = appends.map((one, at) => (given[at] === undefined ? { ...one, id: own } : one)));
  // Only the first sequence is recorded, because a key may name a person.
  const stored = once(work, {
    name: `append ${journal}`,
    target: appends.map(({ token }) => token).join(" "),
    value: null,
    content: appends.map(({ payload }) => payload),
    id,
    secret: true,
    cure: "Give the append an id: { id: `${context.id}:name:${item.id}` }.",
    send: async (own) => (await write(withId(own)))[0]!.sequence,
    replayed: withId,
    async find(intent, since) {
      const { token, id: own } = withId(intent)[0]!;
      const source = {
        stream: services.store.stream(journal),
        subject: services.runtime.subjects.journal(journal, token),
      };
      const found = await services.retryUntilDecided(async () => {
        await services.store.open(journal);
        return storedIds(services.js, source, new Set([`${token} ${own}`]), since);
      });
      const [result] = found.values();
      return result === undefined ? undefined : { result };
    },
  });
  return stored.then((first) =>
    sent.map(({ key, id: own, count }, index) => ({
      key,
      sequence: first + index,
      ids: Array.from({ length: count }, (_, n) => eventId(own, n)),
    })),
  );
}
