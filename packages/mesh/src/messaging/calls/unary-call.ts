import {
  currentWork,
  rejectAtCaller,
  unsafeCallOf,
  type Envelope,
  type MeshError,
  type Work,
} from "@plexus/core";
import { isUndecided } from "../../runtime/sends/refused-send.ts";
import { cipherOf, sendOnce, type SendOnce } from "../../runtime/send-once.ts";
import { isHarmless } from "./request.ts";
import { Exchange } from "./exchange.ts";
import { checkOutput, timeoutMs, type CallOptions, type Route } from "./route.ts";

/** A request with one answer. */
class UnaryCall extends Exchange {
  protected readonly credit = 0;
  readonly #resolve: (value: unknown) => void;

  constructor(
    work: Work,
    route: Route,
    input: unknown,
    options: CallOptions,
    resolve: (value: unknown) => void,
  ) {
    super(work, route, input, options, timeoutMs(route, options));
    this.#resolve = resolve;
  }

  protected part(): void {
    // A caller that waits for the whole answer ignores heartbeats and stray chunks.
  }

  protected succeed(value: unknown): void {
    this.#resolve(value);
  }

  protected fail(error: MeshError): void {
    this.#resolve(rejectAtCaller(error));
  }
}

/** Resolves with the answer as it has arrived too, because its schema may transform it. */
class RecordedCall extends UnaryCall {
  protected override complete(envelope: Envelope): unknown {
    return { arrived: envelope.value, output: super.complete(envelope) };
  }
}

const NO_OPTIONS: CallOptions = {};

/** Calls a capability and resolves with its validated answer, or rejects with a MeshError. */
export function callOnce(
  route: Route,
  input: unknown,
  options: CallOptions = NO_OPTIONS,
): Promise<unknown> {
  const work = currentWork();
  const once = isHarmless(route, options) ? undefined : sendOnce(work);
  if (once) return recordedCall(work, once, route, input, options);
  return new Promise((resolve) => {
    new UnaryCall(work, route, input, options, resolve).start(options.signal);
  });
}

/** Describes a call to the records of the running work. */
export function sendOfCall({ runtime, agent, name }: Route, input?: unknown) {
  return {
    name: `call ${agent}.${name}`,
    value: input,
    cure: "Make the call in an effect of its own, or declare its capability idempotent or readOnly.",
    cipher: cipherOf(runtime.trust, () =>
      runtime.subjects.rpcInstance(agent, name, runtime.client),
    ),
    mayHaveActed: (error: unknown) => isUndecided(error) && unsafeCallOf(error) !== undefined,
  };
}

async function recordedCall(
  work: Work,
  once: SendOnce,
  route: Route,
  input: unknown,
  options: CallOptions,
) {
  let answer: { arrived: unknown; output: unknown } | undefined;
  const arrived = await once({
    ...sendOfCall(route, input),
    async send(_, value) {
      answer = (await new Promise<unknown>((resolve) => {
        new RecordedCall(work, route, value, options, resolve).start(options.signal);
      })) as typeof answer;
      return answer!.arrived;
    },
  });
  return answer ? answer.output : checkOutput(route, arrived);
}
