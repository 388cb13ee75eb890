// A proxy between one process and the real broker, which names each message that passes.
import { once } from "node:events";
import { connect, createServer, type AddressInfo, type Socket } from "node:net";

export type Direction = "sends" | "gets";

/** Is told of each message. If it returns a promise, the connection stands still until that settles. */
export type Watcher = (direction: Direction, subject: string) => Promise<Fate> | undefined;
export type Fate = "pass" | "drop";

export interface Wire extends Disposable {
  readonly url: string;
  /** Breaks the connection, and with it all that is on its way. The client may connect again. */
  cut(): void;
  /** Breaks the connection for good. */
  close(): void;
}

interface Frame {
  readonly length: number;
  /** Undefined for what is no message, such as a ping or a subscription. */
  readonly subject?: string;
  readonly reply?: string | undefined;
}

/** The number of words in the first line of a message that has a subject for its reply. */
const WORDS_WITH_REPLY: Readonly<Record<string, number>> = { PUB: 4, HPUB: 5, MSG: 5, HMSG: 6 };

/** Reads the first operation of the NATS protocol. Returns undefined until it has come whole. */
function frameOf(bytes: Buffer): Frame | undefined {
  const end = bytes.indexOf("\r\n");
  if (end < 0) return undefined;
  const words = bytes.toString("latin1", 0, end).trim().split(/ +/);
  const withReply = WORDS_WITH_REPLY[words[0]!];
  if (withReply === undefined) return { length: end + 2 };
  const length = end + 2 + Number(words.at(-1)) + 2;
  if (bytes.length < length) return undefined;
  const reply = words.length === withReply ? words[words[0]!.endsWith("PUB") ? 2 : 3] : undefined;
  return { length, subject: words[1]!, reply };
}

/** A subject without what differs between two runs: the mesh's name, ids, hashes and numbers. */
export function withoutIds(subject: string, mesh: string): string {
  return subject
    .replaceAll(new RegExp(`${mesh}[.-]|^\\$JS\\.API\\.|^\\$`, "g"), "")
    .replaceAll(/[\w-]*\d[\w-]*|(?=\w*[a-z]\w*[A-Z])\w{8,}|[A-Z]{20,}/g, "_")
    .replaceAll(/_(\._)+/g, "_");
}

/** An answer is named after its request, because its own subject is only an inbox. */
export async function startWire(target: string, watcher: Watcher): Promise<Wire> {
  const { hostname, port } = new URL(target);
  const sockets = new Set<Socket>();
  const requests = new Map<string, string>();

  function relay(client: Socket): void {
    const broker = connect(Number(port), hostname);
    const lanes = [
      { direction: "sends", from: client, to: broker, bytes: Buffer.alloc(0) },
      { direction: "gets", from: broker, to: client, bytes: Buffer.alloc(0) },
    ] satisfies { direction: Direction; from: Socket; to: Socket; bytes: Buffer }[];
    let isHeld = false;

    function flush(lane: (typeof lanes)[number]): void {
      lane.to.cork();
      for (let frame; !isHeld && !client.destroyed && (frame = frameOf(lane.bytes));) {
        const { length, subject, reply } = frame;
        const bytes = lane.bytes.subarray(0, length);
        lane.bytes = lane.bytes.subarray(length);
        if (reply && lane.direction === "sends") requests.set(reply, subject!);
        const fault = subject && watcher(lane.direction, requests.get(subject) ?? subject);
        if (fault) void hold(fault, () => lane.to.write(bytes));
        else lane.to.write(bytes);
      }
      lane.to.uncork();
    }

    async function hold(fault: Promise<Fate>, pass: () => void): Promise<void> {
      isHeld = true;
      if ((await fault) === "pass") pass();
      isHeld = false;
      lanes.forEach(flush);
    }

    for (const lane of lanes) {
      sockets.add(lane.from.setNoDelay(true));
      lane.from.on("data", (bytes: Buffer) => {
        lane.bytes = Buffer.concat([lane.bytes, bytes]);
        flush(lane);
      });
      lane.from.on("error", () => undefined);
      lane.from.on("close", () => (sockets.delete(lane.from), lane.to.end()));
    }
  }

  const server = createServer(relay);
  await once(server.listen(0, "127.0.0.1"), "listening");
  const cut = () => sockets.forEach((socket) => socket.destroy());
  return {
    url: `nats://127.0.0.1:${(server.address() as AddressInfo).port}`,
    cut,
    // The port stays taken, so that a process that counts as dead reaches no other run's proxy.
    close() {
      server.off("connection", relay).on("connection", (socket) => socket.destroy());
      cut();
    },
    [Symbol.dispose]() {
      server.close();
      cut();
    },
  };
}
