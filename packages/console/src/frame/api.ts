import type { Route, Routes, Session } from "@plexus/gateway/console";
import { signal } from "@preact/signals";
import { createParser, type EventSourceMessage } from "eventsource-parser";

/** The names of the console API's routes of one kind, such as `read` or `write`. */
export type Named<Kind> = {
  [N in keyof Routes]: Routes[N]["kind"] extends Kind ? N : never;
}[keyof Routes];
export type Input<N extends keyof Routes> = Routes[N] extends Route<string, infer In> ? In : never;
export type Output<N extends keyof Routes> =
  Routes[N] extends Route<string, unknown, infer Out> ? Out : never;

/** An error with the mesh's code. */
export interface Problem {
  readonly code?: string | undefined;
  readonly message: string;
  readonly details?: unknown;
}

/** The signed-in session. Null if the gateway requires a key, and undefined until the gateway has responded. */
export const session = signal<Session | null>();

const failure = (problem: Problem) => Object.assign(new Error(), problem);

export async function post(
  name: string,
  input: unknown = {},
  abort?: AbortSignal,
): Promise<Response> {
  const response = await fetch(`api/${name}`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(input),
    signal: abort ?? null,
  }).catch(() => {
    throw failure(
      abort?.aborted
        ? { code: "CANCELED", message: "Stopped." }
        : {
            code: "NOT_CONNECTED",
            message: `The console's server at ${location.host} does not answer. If it was started again, it may have another port: open the address that plexus dev or plexus console has printed.`,
          },
    );
  });
  if (response.ok) return response;
  if (response.status === 401) session.value = null;
  const { error } = (await response.json().catch(() => ({}))) as { error?: Problem };
  throw failure(error ?? { message: `The server has answered with status ${response.status}.` });
}

/** Calls a route once. Rejects with a {@link Problem}. */
export async function call<N extends Named<"read" | "write">>(
  name: N,
  input: Input<N>,
  abort?: AbortSignal,
): Promise<Output<N>> {
  return (await (await post(name, input, abort)).json()) as Output<N>;
}

/**
 * Calls a streaming route, and yields its events.
 * @param opened is called when the server has begun to respond
 */
export async function* follow<N extends Named<"stream" | "watch">>(
  name: N,
  input: Input<N>,
  abort?: AbortSignal,
  opened?: () => void,
): AsyncGenerator<Output<N>> {
  const reader = (await post(name, input, abort))
    .body!.pipeThrough(new TextDecoderStream())
    .getReader();
  opened?.();
  const events: EventSourceMessage[] = [];
  const parser = createParser({ onEvent: (event) => events.push(event) });
  try {
    for (let next = await reader.read(); !next.done; next = await reader.read()) {
      parser.feed(next.value);
      for (const { event, data } of events.splice(0)) {
        const value: unknown = JSON.parse(data);
        if (event === "error") throw failure((value as { error: Problem }).error);
        yield value as Output<N>;
      }
    }
  } finally {
    reader.cancel().catch(() => {});
  }
}
