import { jetstreamManager } from "@nats-io/jetstream";
import type { NatsConnection } from "@nats-io/transport-node";
import {
  assistantContract,
  conversationGroup,
  conversationThread,
  decodePayload,
  encodePayload,
  escapeKey,
  partitionOf,
  sleep,
  type ConversationAddress,
} from "@plexus/core";
import type { Mesh } from "@plexus/mesh";

const contract = assistantContract("support");
const subjectOf = ({ mesh }: Mesh, thread: string, place: string): string =>
  `${mesh}.log.${contract.name}.${partitionOf(thread, contract.partitions)}.${place}`;

/**
 * Stores synthetic conversations of the assistant `support` quickly, each as one write with the entries of the conversation `original`.
 * No host may run meanwhile. Returns the last sequence.
 */
export async function copyConversation(
  mesh: Mesh,
  nats: NatsConnection,
  original: string,
  copies: readonly ConversationAddress[],
  withOverview = true,
): Promise<number> {
  const { streams } = await jetstreamManager(nats);
  const last_by_subj = subjectOf(mesh, original, escapeKey(original));
  const last = await streams.getMessage(`${mesh.mesh}-journal`, { last_by_subj });
  const [version, , , , end, state, , , overview] = decodePayload(last!.data) as unknown[];
  const { records } = await mesh.threads(contract).read(original, { whole: true });
  const entries = records.map(({ bytes }) => bytes);
  let sequence = 0;
  for (const [at, address] of copies.entries()) {
    const thread = conversationThread(address);
    const filed = `=o.l.${escapeKey(conversationGroup(address))}.${escapeKey(thread)}`;
    nats.publish(subjectOf(mesh, thread, filed), Buffer.from(encodePayload(null)));
    const subject = subjectOf(mesh, thread, escapeKey(thread));
    const data = Buffer.from(
      encodePayload([version, thread, 0, 0, end, state, entries, 0, withOverview && overview]),
    );
    if ((copies.length - 1 - at) % 1_000 > 0) nats.publish(subject, data);
    else
      sequence = (await nats.request(subject, data, { timeout: 60_000 })).json<{ seq: number }>()
        .seq;
  }
  return sequence;
}

/** Stores the tables that the hosts of any release would have left after such writes, if no conversation is unfinished. */
export async function storeEmptyTables(
  { mesh }: Mesh,
  nats: NatsConnection,
  upTo: number,
): Promise<void> {
  const table = Buffer.from(encodePayload([1, 0, 0, 0, 1, upTo, Buffer.from(encodePayload([]))]));
  for (let partition = 0; partition < contract.partitions; partition++)
    await nats.request(`${mesh}.log.${contract.name}.${partition}.=o.t`, table, {
      timeout: 60_000,
    });
}

/** Waits until a host has indexed the conversations of `support` up to a sequence, except for the few that it leaves to the readers. */
export async function untilIndexed(
  { mesh }: Mesh,
  nats: NatsConnection,
  sequence: number,
): Promise<void> {
  const { streams } = await jetstreamManager(nats, { timeout: 60_000 });
  const last_by_subj = `${mesh}.log.${contract.name}.0.=e.indexed`;
  for (; ; await sleep(100)) {
    const last = await streams.getMessage(`${mesh}-journal`, { last_by_subj });
    if (last && (decodePayload(last.data) as number[])[1]! > sequence - 128) return;
  }
}

/** The bytes that a broker has sent to its clients. */
export async function sentBytes(monitorUrl: string): Promise<number> {
  return ((await (await fetch(`${monitorUrl}/varz`)).json()) as { out_bytes: number }).out_bytes;
}
