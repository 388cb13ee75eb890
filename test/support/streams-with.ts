import { readFile } from "node:fs/promises";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect, credsAuthenticator } from "@nats-io/transport-node";

/** The names of the streams in which the broker's operator can read a text. */
export async function streamsWith(text: string, servers: string, creds: string): Promise<string[]> {
  const nats = await connect({ servers, authenticator: credsAuthenticator(await readFile(creds)) });
  const { streams } = await jetstreamManager(nats);
  const found = [];
  for await (const { config, state: held } of streams.list()) {
    if (held.messages === 0) continue;
    const reads = Array.from({ length: held.last_seq - held.first_seq + 1 }, (_, at) =>
      streams.getMessage(config.name, { seq: held.first_seq + at }).catch(() => null),
    );
    const messages = await Promise.all(reads);
    if (messages.some((one) => one?.string().includes(text))) found.push(config.name);
  }
  await nats.close();
  return found;
}
