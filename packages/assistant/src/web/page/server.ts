import { createParser } from "eventsource-parser";
import type { FollowedEvent, ShownJob } from "./chat.ts";
import { isSignedOut, reword } from "./errors.ts";

type Given<T> = T | PromiseLike<T> | (() => T | PromiseLike<T>);

/** Options of {@link followChat}. The AI SDK's `DefaultChatTransport` takes the same `api`, `headers`, `credentials` and `fetch`. */
export interface FollowChatOptions {
  /** Where `chatHandler` is mounted, or `/assistants/{name}` of a gateway. Default `/api/chat`. */
  readonly api?: string;
  /** Request headers. A function is called before each request, so it can renew a token. */
  readonly headers?: Given<Record<string, string> | Headers>;
  readonly credentials?: Given<"include" | "omit" | "same-origin">;
  readonly fetch?: typeof fetch;
  /** Makes the chat's `stop()` end the turn on the server. By default it ends only the reading, and the turn goes on. */
  readonly stopEndsTurn?: boolean;
  /** Called when a model or a rename gives the open conversation a new title. */
  readonly onTitle?: (title: string) => void;
  /** Gets all background jobs, each followed by those below it: after loading, and then after changes, at most ten times a second. */
  readonly onJobs?: (jobs: readonly ShownJob[]) => void;
  /** Called for each failed request. The request is retried, unless the server has permanently refused a click. */
  readonly onError?: (error: Error) => void;
}

/** Interval in ms at which the local chat object is polled for changes. Polling makes no request. */
const POLL_MS = 100;
const RETRY_MS = { first: 250, most: 8_000 };
/** The pauses in ms after consecutive 401s. The first is short, because `headers` may renew a token. */
const SIGNED_OUT_MS = [1_000, 5_000, 20_000, 60_000];
/** A connection that is silent for this many ms is dead, because the server sends a comment every 15 s. */
const SILENCE_MS = 45_000;

export const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

/** Makes the requests of `followChat` for one conversation, and decides when a failed one is retried. */
export class ChatServer {
  readonly #id: string;
  readonly #options: FollowChatOptions;
  readonly #left: AbortSignal;
  /** No step runs before these times: the end of the pause after a 401, and the time that a `Retry-After` has named. */
  readonly #notBefore = { signIn: 0, retry: 0 };
  #signedOuts = 0;

  constructor(id: string, options: FollowChatOptions, left: AbortSignal) {
    this.#id = id;
    this.#options = options;
    this.#left = left;
  }

  /** Runs a step in a loop, with exponential backoff after failures. A long-running step calls `works` to reset the backoff. */
  async repeat(
    step: (works: () => void) => Promise<void>,
    failed: (error: Error) => void,
  ): Promise<void> {
    let failures = 0;
    const works = () => void (failures = 0);
    while (!this.#left.aborted) {
      let ms = POLL_MS;
      try {
        if (Date.now() >= Math.max(this.#notBefore.signIn, this.#notBefore.retry)) {
          await step(works);
          works();
        }
      } catch (error) {
        if (this.#left.aborted) return;
        queueMicrotask(() => this.#options.onError?.(error as Error));
        failed(error as Error);
        if (isSignedOut(error)) this.#pauseForSignIn();
        ms = Math.min(RETRY_MS.most, RETRY_MS.first * 2 ** failures++) * (0.5 + Math.random() / 2);
      }
      await sleep(ms);
    }
  }

  #pauseForSignIn(): void {
    if (Date.now() < this.#notBefore.signIn) return;
    const ms = SIGNED_OUT_MS[this.#signedOuts++] ?? SIGNED_OUT_MS.at(-1)!;
    this.#notBefore.signIn = Date.now() + ms;
  }

  /** Ends the pause after a 401, because the server has accepted a request. */
  signedIn(): void {
    this.#notBefore.signIn = this.#signedOuts = 0;
  }

  async messages(): Promise<unknown> {
    const response = await this.#ask(this.#pathOf("messages"));
    return response.json();
  }

  async jobs(): Promise<ShownJob[]> {
    const response = await this.#ask(this.#pathOf("jobs"));
    return ((await response.json()) as { jobs: ShownJob[] }).jobs;
  }

  async stop(turn: string): Promise<void> {
    const path = this.#pathOf(`stop?turn=${encodeURIComponent(turn)}`);
    await (await this.#ask(path, { method: "POST" })).text();
  }

  /** Posts a message as `useChat` does. The server has stored its effect when the response begins, so the stream is not read. */
  async post(message: object): Promise<void> {
    const body = JSON.stringify({ id: this.#id, messages: [message] });
    const response = await this.#ask("", { method: "POST", body });
    void response.body?.cancel().catch(() => undefined);
  }

  /**
   * Reads the events after a position until the server or the signal `end` ends the stream. `onEvent` gets `undefined` for a comment.
   * @param silenceMs if given, the open stream also ends after this much silence, which is then no failure
   */
  async events(
    after: string,
    onEvent: (event: FollowedEvent | undefined) => void,
    end?: AbortSignal,
    silenceMs?: number,
  ): Promise<void> {
    const silence = new AbortController();
    let isEnded = false;
    const close = () => {
      isEnded = true;
      silence.abort();
    };
    end?.addEventListener("abort", close);
    let timer: ReturnType<typeof setTimeout> | undefined;
    const watch = (ms?: number) => {
      clearTimeout(timer);
      timer = ms ? setTimeout(close, ms) : setTimeout(() => silence.abort(), SILENCE_MS);
    };
    try {
      watch();
      const { body } = await this.#ask(this.#pathOf(`events?after=${after}`), {}, silence.signal);
      const reader = body!.pipeThrough(new TextDecoderStream()).getReader();
      const parser = createParser({
        onEvent: ({ data }) => onEvent(eventIn(data)),
        onComment: () => onEvent(undefined),
      });
      for (let read = await reader.read(); !read.done; read = await reader.read()) {
        watch(silenceMs);
        parser.feed(read.value);
      }
    } catch (error) {
      if (!isEnded) throw error;
    } finally {
      clearTimeout(timer);
      silence.abort();
    }
  }

  #pathOf(route: string): string {
    return `/${encodeURIComponent(this.#id)}/${route}`;
  }

  async #ask(
    path: string,
    init: { method?: string; body?: string } = {},
    signal = AbortSignal.timeout(SILENCE_MS),
  ): Promise<Response> {
    const { api = "/api/chat", headers = {}, credentials = "same-origin" } = this.#options;
    const { fetch: send = fetch } = this.#options;
    const url = path === "" ? api : api.replace(/\/$/, "") + path;
    const given = await (typeof headers === "function" ? headers() : headers);
    const json = { ...Object.fromEntries(new Headers(given)), "content-type": "application/json" };
    const response = await send(url, {
      ...init,
      headers: init.body === undefined ? given : json,
      credentials: await (typeof credentials === "function" ? credentials() : credentials),
      signal: AbortSignal.any([this.#left, signal]),
    });
    if (response.ok) {
      this.signedIn();
      return response;
    }
    const retryAt = timeIn(response.headers.get("retry-after") ?? "");
    if (retryAt > this.#notBefore.retry) this.#notBefore.retry = retryAt;
    const error = new Error(await response.text());
    throw reword(Object.assign(error, { statusCode: response.status, url }));
  }
}

/** Parses `Retry-After`, which holds seconds or a date (RFC 9110), into a timestamp in ms. Anything else gives NaN. */
function timeIn(retryAfter: string): number {
  return /^\d+$/.test(retryAfter)
    ? Date.now() + Number(retryAfter) * 1_000
    : Date.parse(retryAfter);
}

function eventIn(data: string): FollowedEvent {
  const event = JSON.parse(data) as FollowedEvent | { readonly error: object };
  if ("type" in event) return event;
  throw reword(new Error(data));
}
