import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { SUMMARY } from "../tasks/message.ts";
import type { TaskServices } from "../tasks/services.ts";

/** Reads the subjects and headers in a range of a stream. */
export type ReadHeads = (
  source: { readonly stream: string; readonly subject: string },
  first: number,
  last: number,
) => Promise<Omit<StoredMessage, "data" | "time">[]>;

/** Reads a range of results. Any may have the searched error, except those with a summary. */
export async function readSummaries(
  { js, store }: TaskServices,
  read: ReadHeads,
  first: number,
  last: number,
): Promise<StoredMessage[]> {
  const results: StoredMessage[] = [];
  const others: string[] = [];
  for (const head of await read({ stream: store.results, subject: ">" }, first, last)) {
    const { subject, sequence, storedAt } = head;
    const time = new Date(storedAt).toISOString();
    const summary = head.header(SUMMARY);
    const header = (name: string) => head.header(name);
    if (summary)
      results.push({
        subject,
        sequence,
        storedAt,
        time,
        header,
        data: Buffer.from(summary, "base64"),
      });
    else others.push(subject);
  }
  for await (const page of js.lastPages(store.results, others)) results.push(...page);
  return results;
}
