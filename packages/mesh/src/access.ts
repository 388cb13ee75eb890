import { needing, token, type Agent, type Capability, type Topic, withRight } from "@plexus/core";
import { z } from "zod";
import { callDurable } from "./api/child-call.ts";
import {
  createClient,
  createRoute,
  type Call,
  type ClientOptions,
} from "./messaging/calls/client.ts";
import {
  Subscriber,
  type SubscribeOptions,
  type Subscription,
} from "./messaging/topics/subscriber.ts";
import { Publisher, type PublishOptions } from "./messaging/topics/publisher.ts";
import { assertProtection } from "./runtime/trust.ts";
import type { CallOptions, Route } from "./messaging/calls/route.ts";
import type { Runtime } from "./runtime/runtime.ts";
import type { Session } from "./session.ts";
import {
  readsStore,
  type NamedSubscribeOptions,
  type ReplayOptions,
  type NamedEventHandler,
} from "./messaging/topics/stored-event.ts";
import type { DurablePublisher } from "./messaging/topics/durable-publisher.ts";

/** Creates the clients, routes and publishers of one connection on first use, and caches them. */
export class Access {
  readonly #session: Session;
  readonly #publishers = new WeakMap<Topic, Publisher | DurablePublisher>();
  readonly #clients = new WeakMap<Agent, Record<string, unknown>>();
  readonly #routes = new Map<string, Route>();

  constructor(session: Session) {
    this.#session = session;
  }

  /** Returns the client of an agent. Only a client without options is cached. */
  client(contract: Agent, options: ClientOptions | undefined): Record<string, unknown> {
    const runtime = this.#session.requireOpen();
    if (options !== undefined) return this.#createClient(runtime, contract, options ?? {});
    return this.#clients.getOrInsertComputed(contract, () =>
      this.#createClient(runtime, contract, {}),
    );
  }

  #createClient(runtime: Runtime, contract: Agent, ofClient: ClientOptions) {
    const client = createClient(runtime, contract, ofClient);
    for (const [name, { durable, idempotent, readOnly }] of Object.entries(contract.capabilities)) {
      if (durable === undefined || idempotent || readOnly) continue;
      const direct = client[name] as Call<Capability>;
      client[name] = (input: unknown, options?: CallOptions) =>
        callDurable(
          {
            name: `${contract.name}.${name}`,
            submit: (terms) => this.#session.tasks.submit(contract, name, input, terms),
            call: () => direct(input, options),
          },
          { ...ofClient, ...options },
        );
    }
    return client;
  }

  /** Returns the route for calling a capability by name, when this process does not have the contract. */
  route(agent: string, capability: string): Route {
    const key = `${token("Agent", agent)}.${token("Capability", capability)}`;
    return this.#routes.getOrInsertComputed(key, () => {
      const spec = { input: z.unknown(), output: z.unknown(), stream: z.unknown() };
      return createRoute(this.#session.requireOpen(), agent, capability, spec, {});
    });
  }

  /** Publishes on a topic that declares `protection`, after checking that this process can provide it. */
  async publishProtected(topic: Topic, value: unknown, options?: PublishOptions): Promise<void> {
    assertProtection(this.#session, topic);
    return this.publisher(topic).publish(value, options);
  }

  publisher(topic: Topic): Publisher | DurablePublisher {
    let publisher = this.#publishers.get(topic);
    if (publisher === undefined) {
      const runtime = this.#session.requireOpen();
      publisher =
        topic.durable === undefined
          ? new Publisher(runtime, topic)
          : this.#session.topics.publisher(topic);
      this.#publishers.set(topic, publisher);
    }
    return publisher;
  }

  /** See `mesh.subscribe()`. */
  async subscribe(
    topic: Topic,
    handler: NamedEventHandler<Topic>,
    options: NamedSubscribeOptions | ReplayOptions | SubscribeOptions,
  ): Promise<Subscription> {
    const runtime = this.#session.requireNotClosing();
    assertProtection(this.#session, topic);
    const { subscriptions } = this.#session;
    this.#session.hosting.serveSubscriber();
    if (readsStore(options)) {
      const stored = await this.#session.topics
        .subscribe(topic, handler, options, (ended) => subscriptions.delete(ended))
        .catch(needing({ right: "subscribes", kind: "topic", name: topic.name }));
      if (this.#session.closing) await stored.unsubscribe(); // close() began meanwhile and has missed this subscription
      this.#session.requireNotClosing();
      subscriptions.add(stored);
      return stored;
    }
    const subscriber = new Subscriber(
      runtime,
      topic,
      handler as ConstructorParameters<typeof Subscriber>[2],
      options,
      () => subscriptions.delete(subscriber),
    );
    subscriptions.add(subscriber);
    try {
      await this.#session.confirm();
      if (subscriber.refusal) throw subscriber.refusal;
      subscriber.confirmed = true;
    } catch (error) {
      await subscriber.unsubscribe();
      throw withRight(error, { right: "subscribes", kind: "topic", name: topic.name });
    }
    return subscriber;
  }
}
