import { setImmediate as turn } from "node:timers/promises";
import { MeshError, settledWithin } from "@plexus/core";
import type { Link } from "./link.ts";

const REFUSAL_MS = 1_000;
const NOTHING = new Uint8Array(0);
/** A header that expects a nonexistent stream, so that every real stream refuses the test message and stores nothing. */
const NOWHERE = { "Nats-Expected-Stream": "nowhere" };

/** Finds the subjects on which this user may not publish. Use it only for subjects of streams, or where an empty message is ignored. */
export async function refusedAmong(
  link: Link,
  subjects: readonly string[],
): Promise<ReadonlyMap<string, MeshError>> {
  const refused = new Map<string, MeshError>();
  const stop = link.refusals.listen((subject, error) => {
    if (!subjects.includes(subject)) return false;
    refused.set(subject, error);
    return true;
  });
  try {
    for (const subject of subjects) link.publish(subject, NOTHING, undefined, NOWHERE);
    await link.settle();
    await turn(); // a refusal is reported one turn after it arrives
  } finally {
    stop();
  }
  return refused;
}

/** Makes sure that this user may publish on these subjects, without storing anything. Throws `UNAUTHORIZED`. */
export async function assertCanPublish(link: Link, subjects: readonly string[]): Promise<void> {
  const [refusal] = (await refusedAmong(link, subjects)).values();
  if (refusal) throw refusal;
}

/**
 * Checks that messages on these subjects would arrive. The broker accepts a wildcard subscription that is partly denied, and silently drops
 * those messages. It refuses only a subscription to the denied part itself. Throws `UNAUTHORIZED`.
 * @param subjects subjects on which nothing is being sent right now
 */
export async function assertCanSubscribe(link: Link, subjects: readonly string[]): Promise<void> {
  const { connection, connected, refusals } = link;
  if (!connected || !connection.info?.auth_required) return;
  for (const subject of subjects)
    connection.subscribe(subject, { callback: () => undefined }).unsubscribe();
  const denied = await refusals.deniedAmong(subjects);
  const refusal = denied[0]?.refusal;
  if (refusal === undefined) return;
  if (denied.length === subjects.length) throw refusal;
  const parts = denied.map(({ subject }) => `${subject.split(".", 4).join(".")}.>`);
  const text = `${refusal.message} It is denied ${parts.join(", ")}.`;
  throw new MeshError("UNAUTHORIZED", text, { cause: refusal, details: refusal.details });
}

/** Checks that this user may fetch from these consumers and, with `acknowledged`, acknowledge messages. Throws `UNAUTHORIZED`. */
export function assertCanFetch(
  link: Link,
  consumers: readonly { readonly stream: string; readonly consumer: string }[],
  acknowledged = false,
): Promise<void> {
  const subjects = consumers.flatMap(({ stream, consumer }) => [
    `${link.api}.CONSUMER.MSG.NEXT.${stream}.${consumer}`, // has no effect without a reply subject
    ...(acknowledged ? [`$JS.ACK.${stream}.none`] : []),
  ]);
  return assertCanPublish(link, subjects);
}

/**
 * The refusal if this process's role may not publish on a subject, for operations whose own error would not name the missing right. Returns
 * undefined if the role may publish, or if the broker is slow to answer.
 */
export async function lackingRight(link: Link, subject: string): Promise<MeshError | undefined> {
  let refusal: MeshError | undefined;
  const asked = refusedAmong(link, [subject]).then((found) => (refusal = found.get(subject)));
  await settledWithin(
    asked.catch(() => undefined),
    REFUSAL_MS,
  );
  return refusal;
}
