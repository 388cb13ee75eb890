import { raceSignal } from "@plexus/core";
import { assertMessageFits, sizeOfMessage } from "../files/limits.ts";
import type { CommandInput, Taken } from "../log/protocol/commands.ts";
import type { Source, CommandOptions } from "./source.ts";
import { UploadQueue } from "./upload-queue.ts";

/** Even in base64, such a message fits into one message of a default broker, so its owner learns its id at once. */
const UNANNOUNCED_BYTES = 720 * 1024;

const uploads = new UploadQueue();

/** Sends a message to its conversation. A large one is uploaded only after the owner has said that there is room for it. */
export async function sendMessage(
  source: Source,
  message: CommandInput<"send"> & { readonly replaces?: string },
  commandOptions: CommandOptions & { readonly id: string; readonly ticket: number },
): Promise<Taken> {
  const { id, signal, ticket } = commandOptions;
  const size = sizeOfMessage(message);
  const { replaces } = message;
  const submit = () =>
    replaces === undefined
      ? source.sendCommand("send", message, commandOptions)
      : source.sendCommand("edit", { ...message, replaces }, commandOptions);
  if (size.text + size.files <= UNANNOUNCED_BYTES) return submit();
  assertMessageFits(size);
  const entering = uploads.enter(`${source.assistant} ${source.thread}`);
  try {
    await (signal ? raceSignal(entering, signal) : entering);
    const question = { text: "", announces: { id, ...size } };
    await source.sendCommand("send", question, { signal, ticket });
    return await submit();
  } finally {
    void entering.then((place) => place[Symbol.dispose]());
  }
}
