import { MeshError, currentWork, isMeshError, quote, raceSignal, toJson } from "@plexus/core";
import { hostOf, type Context, type ListenerContext } from "@plexus/mesh";
import { Addresses } from "./addresses.ts";
import { valueFor, withBigints } from "./bodies.ts";
import { checkForward, type ForwardOptions } from "./options.ts";
import { Requests } from "./requests.ts";
import { Round, type Execution } from "./round.ts";
import { Service, type Answer } from "./service.ts";
import { Steps } from "./steps.ts";

/**
 * Makes a handler that an HTTP service executes, in Python or any other language. It serves calls,
 * tasks and listeners. The host posts the input with an address, at which the service makes model
 * calls, effects, questions and calls to other agents. After a failure or a wait the service gets
 * the request again, and what is recorded does not run again. Throws `INVALID_CONTRACT` for a
 * malformed URL or option.
 *
 * @example
 * ```ts
 * import { agent, connect, topic } from "plexus";
 * import { forward } from "plexus/gateway";
 * import { openModels } from "plexus/llm";
 * import { z } from "zod";
 *
 * const Tickets = topic("tickets", { schema: z.object({ text: z.string() }), durable: true });
 * const Desk = agent("desk", { capabilities: { answer: { on: Tickets } } });
 *
 * const mesh = await connect();
 * const models = await openModels({ fleet: mesh });
 * await mesh.host(Desk, { answer: forward("http://127.0.0.1:8000/answer", { models }) });
 * ```
 */
export function forward<Output = unknown>(
  url: string,
  options: ForwardOptions = {},
): (input: unknown, context: Context) => Promise<Output> {
  checkForward(url, options);
  const service = new Service(url, options.secret);
  return (input, context) => {
    const host = hostOf(context);
    if (host.capability?.stream)
      throw new MeshError("INVALID_CONTRACT", "forward() cannot serve a capability that streams.");
    const execution = { context: context as ListenerContext, host, options, results: new Map() };
    return execute(input, execution, service) as Promise<Output>;
  };
}

/** Posts the input, and again after each wait, until the service has an answer. */
async function execute(input: unknown, execution: Execution, service: Service): Promise<unknown> {
  const { context, host, options } = execution;
  const { id, event, principal } = context;
  const work = {
    id,
    attempt: host.attempt,
    input: toJson(input) ?? null,
    event: event && { id: event.id, key: event.key, sequence: event.sequence },
    principal,
    tenant: currentWork().tenant,
  };
  const addresses = await Addresses.on(options.listen);
  const steps = new Steps(execution);
  // The records are read again if their preload has failed, because they say who has won a race.
  const earlier = host.loaded.length > 0 ? host.loaded : await host.earlier();
  if (earlier.length > 0) await raceSignal(steps.restore(earlier), context.signal);
  for (;;) {
    context.signal.throwIfAborted();
    const round = new Round(execution);
    let requests: Requests | undefined;
    using address = addresses.open((path, request, response) => {
      if (path === "/watch") return round.watch(request, response);
      void (requests ??= new Requests(round, steps)).serve(path, request, response);
    });
    const { timeLeftMs } = context;
    const deadline = timeLeftMs === undefined ? undefined : new Date(Date.now() + timeLeftMs);
    const body = {
      ...work,
      deadline,
      ...steps.beginRound(),
      url: address.url,
      models: `${address.url}/v1`,
      token: address.token,
    };
    const outcome = await round.outcome(service.post(body, host.traceparent), address);
    await requests?.calls.warnOfUnused();
    if ("waiting" in outcome) {
      await steps.wait(outcome.waiting);
      continue;
    }
    try {
      return accept(outcome.answer, execution);
    } catch (error) {
      throw isMeshError(error, "INVALID_INPUT") ? service.invalid(error.message) : error;
    }
  }
}

/**
 * Emits the events of an answer, and returns its output, which the mesh checks as any other. Throws
 * `INVALID_INPUT`.
 */
function accept({ output, emit }: Answer, { context, host, options }: Execution): unknown {
  const topics = options.emits ?? [];
  for (const { topic: name, value, key } of emit ?? []) {
    if (!("emit" in context))
      throw new MeshError("INVALID_INPUT", "Only a durable capability can emit events.");
    const topic = topics.find((one) => one.name === name);
    if (topic === undefined) {
      const names = quote(topics.map((one) => one.name));
      const text = `The option emits of forward() lacks the topic ${quote(name)}. It has ${names}.`;
      throw new MeshError("INVALID_INPUT", text);
    }
    context.emit(topic, valueFor(topic.schema, value), typeof key === "string" ? { key } : {});
  }
  return host.capability ? valueFor(host.capability.output, output) : withBigints(output);
}
