import { LANGGRAPH_PREFIX } from "@plexus/core";
import { currentScope } from "../../runtime/handler-context.ts";
import { afterStallCheck, sendUnsafely } from "../../runtime/unsafe-sends.ts";
import { storedIds } from "../../transport/jetstream/stored-ids.ts";
import type { Append, Appended } from "./append.ts";
import { eventId } from "./record.ts";
import type { JournalServices } from "./services.ts";

/**
 * Stores appends that belong together. In a task, appends with ids are follow-ups, because the broker soon forgets ids.
 * @param haveIds true if the handler has given each append an id
 */
export function appendOnce(
  services: JournalServices,
  journal: string,
  appends: readonly [Append, ...Append[]],
  haveIds: boolean,
  write: () => Promise<Appended[]>,
): Promise<Appended[]> {
  // A checkpointer's appends follow from what it has read, so it repeats none.
  if (journal.startsWith(LANGGRAPH_PREFIX)) return write();
  const id = haveIds ? appends.map((append) => append.id).join(" ") : undefined;
  const start = () => asFollowUp(services, journal, appends, id, write);
  const send = { runtime: services.runtime, kind: "append", target: journal } as const;
  return haveIds ? start() : sendUnsafely(send, start);
}

function asFollowUp(
  services: JournalServices,
  journal: string,
  appends: readonly [Append, ...Append[]],
  id: string | undefined,
  write: () => Promise<Appended[]>,
): Promise<Appended[]> {
  const once = currentScope()?.followUps(id);
  if (once === undefined) return afterStallCheck(write);
  // Only the first sequence is recorded, because a key may name a person.
  const stored = once({
    name: `append ${journal}`,
    target: appends.map(({ token }) => token).join(" "),
    value: null,
    id,
    secret: true,
    needsId: true,
    cure: "Give the append an id: { id: `${context.id}:name:${item.id}` }.",
    send: async () => (await write())[0]!.sequence,
    async find(_, since) {
      const [{ token, id: own }] = appends;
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
    appends.map(({ key, id: own, count }, index) => ({
      key,
      sequence: first + index,
      ids: Array.from({ length: count }, (_, n) => eventId(own, n)),
    })),
  );
}
