import type { Broker } from "@plexus/testing";

/** How many messages one broker has in its own copy of each stream, whatever the cluster says of that copy. */
export async function copiesAt({ monitorUrl }: Broker): Promise<Record<string, number>> {
  const answer = await fetch(`${monitorUrl}/jsz?streams=true`);
  const { account_details: accounts = [] } = (await answer.json()) as {
    account_details?: { stream_detail?: { name: string; state: { messages: number } }[] }[];
  };
  const all = accounts.flatMap((account) => account.stream_detail ?? []);
  return Object.fromEntries(all.map(({ name, state }) => [name, state.messages]));
}
