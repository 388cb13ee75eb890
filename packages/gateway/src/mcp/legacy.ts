import {
  SUPPORTED_PROTOCOL_VERSIONS,
  type InitializeRequestParams,
  type JSONRPCMessage,
  type JSONRPCRequest,
} from "@modelcontextprotocol/server";
import { MeshError, onAbort, quote } from "@plexus/core";
import { Refusal } from "../base/errors.ts";
import type { Exchange } from "../server/edge.ts";
import { bookmarkOf, requestIn } from "./bookmarks.ts";
import { LegacyLink } from "./legacy-link.ts";
import { Notices, checkSubscriptions, notificationOf } from "./notices.ts";
import { isId } from "./plain-call.ts";
import { KEEP_ALIVE_MS, Reply, whenOver } from "./reply.ts";
import { serverFor } from "./server.ts";
import type { Peer, Service } from "./service.ts";
import type { Session } from "./session-store.ts";
import type { Sessions } from "./sessions.ts";

const MAX_OPENING = 4_096;

/** Streamable HTTP as it was before 2026-07-28. The SDK's transport would tie a session to one process. */
export class Legacy {
  readonly #service: Service;
  readonly #sessions: Sessions;
  readonly #closing: AbortSignal;

  constructor(service: Service, sessions: Sessions, closing: AbortSignal) {
    this.#service = service;
    this.#sessions = sessions;
    this.#closing = closing;
  }

  async post(c: Exchange, peer: Peer, message: JSONRPCMessage): Promise<void> {
    if ("method" in message && "id" in message)
      return this.#request(
        c,
        peer,
        message,
        message.method === "initialize" ? undefined : await this.#find(c, peer),
      );
    const session = await this.#find(c, peer);
    if (session && !("method" in message)) {
      await this.#sessions.tell(session, {
        kind: "answered",
        id: message.id,
        answer: JSON.stringify(message),
      });
    } else if (session && "method" in message && message.method === "notifications/cancelled") {
      const id = message.params?.["requestId"];
      if (isId(id)) await this.#sessions.tell(session, { kind: "canceled", id });
    }
    c.env.outgoing.writeHead(202).end();
  }

  async get(c: Exchange, peer: Peer): Promise<void> {
    const session = await this.#requireSession(c, peer);
    const bookmark = c.req.header("last-event-id");
    if (!bookmark) return this.#notify(c, peer, session);
    return this.#request(c, peer, requestIn(bookmark), session);
  }

  async delete(c: Exchange, peer: Peer): Promise<void> {
    await this.#sessions.end(await this.#requireSession(c, peer));
    c.env.outgoing.writeHead(200).end();
  }

  async #find(c: Exchange, peer: Peer): Promise<Session | undefined> {
    const version = c.req.header("mcp-protocol-version");
    if (version !== undefined && !SUPPORTED_PROTOCOL_VERSIONS.includes(version))
      throw new MeshError(
        "INVALID_INPUT",
        `This request needs one of the versions ${SUPPORTED_PROTOCOL_VERSIONS.join(", ")}, not ${quote(version)}.`,
      );
    const id = c.req.header("mcp-session-id");
    return id === undefined ? undefined : this.#sessions.find(peer, id);
  }

  async #requireSession(c: Exchange, peer: Peer): Promise<Session> {
    const session =
      c.req.header("mcp-session-id") &&
      c.env.incoming.method !== "HEAD" &&
      (await this.#find(c, peer));
    if (session) return session;
    throw new Refusal(
      405,
      "INVALID_INPUT",
      "This is an address for MCP clients, which POST to it. GET and DELETE need an Mcp-Session-Id.",
      { allow: "POST" },
    );
  }

  async #request(
    c: Exchange,
    peer: Peer,
    request: JSONRPCRequest,
    session: Session | undefined,
  ): Promise<void> {
    const reply = new Reply(c);
    if (c.env.incoming.method === "GET") reply.begin();
    const link = new LegacyLink((message) => reply.tell(message));
    const timer = reply.keepAlive();
    const unlisten =
      session &&
      this.#sessions.listen(session, ({ kind, id, answer }) => {
        if (kind === "answered") link.answered(id, answer!);
        else if (kind === "canceled" && id === request.id) link.cancel(id);
        else if (kind === "ended") void link.close();
      });
    whenOver(c, () => {
      clearInterval(timer);
      unlisten?.();
      void link.close();
    });
    const server = await serverFor(this.#service, {
      ...peer,
      subscribe: (uri, wanted) => this.#subscribe(peer, session, uri, wanted),
      drained: () => reply.drained,
      awaits(task) {
        // Send the resume id only to clients of protocol 2025-11-25, because older clients fail on an SSE event without a message.
        if (session && c.req.header("mcp-protocol-version") === "2025-11-25")
          reply.write(`id: ${bookmarkOf(request, task)}\nretry: 500\ndata: \n\n`);
      },
    });
    await server.connect(link);
    if (session) await link.restore(session);
    const response = await link.ask(request);
    if (response === undefined) return reply.end();
    if ("result" in response && request.method === "initialize") {
      c.env.outgoing.setHeader(
        "mcp-session-id",
        (await this.#sessions.begin(peer, openingOf(request))).id,
      );
    } else if ("result" in response && request.method === "logging/setLevel" && session) {
      await this.#sessions.change(session, () => ({ level: request.params!["level"] as string }));
    }
    reply.finish(response);
  }

  async #subscribe(
    { caller }: Peer,
    session: Session | undefined,
    uri: string,
    wanted: boolean,
  ): Promise<void> {
    if (!session)
      throw new MeshError(
        "INVALID_INPUT",
        "A subscription needs a session. Send initialize first.",
      );
    await this.#sessions.change(session, (now) => {
      const uris = now.uris.filter((one) => one !== uri);
      if (!wanted) return { uris };
      checkSubscriptions(caller, [...uris, uri]);
      return { uris: [...uris, uri] };
    });
  }

  /** Serves a session's notification stream, which replaces any earlier stream of the session. */
  async #notify(c: Exchange, peer: Peer, session: Session): Promise<void> {
    const reply = new Reply(c);
    const sessions = this.#sessions;
    await sessions.tell(session, { kind: "listening" });
    const notices = new Notices(this.#service, peer.caller, (change) =>
      reply.tell({ jsonrpc: "2.0", ...notificationOf(change) }),
    );
    const end = () => reply.end();
    /** @param late true if the client believes that it is already subscribed, and so may have missed a change */
    const follow = async (late: boolean): Promise<void> => {
      const added = await notices.follow((await sessions.find(peer, session.id)).uris);
      if (late) for (const uri of added) notices.note({ uri });
    };
    const first = follow(true);
    let last = first.catch(() => undefined); // thrown below
    const again = (late: boolean) => (last = last.then(() => follow(late)).catch(end));
    const unlisten = sessions.listen(session, async ({ kind }, here) => {
      if (kind === "changed") await again(!here);
      else if (kind === "ended" || kind === "listening") end();
    });
    // Polling keeps the session alive, and makes up for lost messages between gateways.
    const timer = setInterval(
      () => void again(true),
      Math.min(KEEP_ALIVE_MS, this.#service.settings.sessions.idle / 3),
    );
    const ignore = onAbort(this.#closing, end);
    whenOver(c, () => {
      clearInterval(timer);
      unlisten();
      ignore();
      notices.close();
    });
    await first;
    reply.begin();
  }
}

/** The part of an `initialize` request that its session stores. */
function openingOf({ params }: JSONRPCRequest): string {
  const {
    protocolVersion,
    capabilities,
    clientInfo: { name, version },
  } = params as InitializeRequestParams;
  const opening = JSON.stringify({ protocolVersion, capabilities, clientInfo: { name, version } });
  if (opening.length <= MAX_OPENING) return opening;
  throw new MeshError(
    "MESSAGE_TOO_LARGE",
    `A client's name and capabilities may have ${MAX_OPENING} characters.`,
  );
}
