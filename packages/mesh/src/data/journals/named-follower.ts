import { isMeshError, onAbort } from "@plexus/core";
import { Lifetime, milestone } from "../../base/lifetime.ts";
import { isRefusal } from "../../runtime/retry-until-decided.ts";
import { outlivesToken, type Election, type Leadership } from "../leases/election.ts";
import type { Follower, JournalSubscription, Position } from "./follower.ts";
import { StoredPosition } from "./position.ts";
import { assertCanFollow, type JournalContext } from "./context.ts";

/** The dependencies of a named subscription. */
export interface NamedFollowerContext {
  readonly journals: JournalContext;
  /** The bucket key of the subscription's position, which is also the name of its lease. */
  readonly key: string;
  /** Returns the start position to use if none is stored yet. */
  readonly beginning: () => Promise<Position>;
  /** Starts handling the events after a position. */
  follow(
    after: Position,
    handled: (position: Position) => void,
    deaths: StoredPosition,
  ): Promise<Follower>;
}

const BEGIN_MS = 1_500;
const TTL = "5s"; // the subscription stalls for this long if its leader dies

/** A durable subscription. The processes that use its name elect a leader, which resumes from the stored position. */
export class NamedFollower implements JournalSubscription {
  readonly #context: NamedFollowerContext;
  readonly #begun = milestone();
  readonly #life = new Lifetime();
  readonly caughtUp = this.#life.caughtUp;
  readonly ended = this.#life.ended;
  #position: Position = { sequence: 0, index: 0 };
  #follower: Follower | undefined;
  #election: Election | undefined;

  constructor(context: NamedFollowerContext) {
    this.#context = context;
  }

  get position(): Position {
    const { sequence, index } = this.#position;
    return { sequence, index };
  }

  async open(): Promise<void> {
    const { journals, key } = this.#context;
    await assertCanFollow(journals, key);
    await this.#begin();
    await journals.leases.assertPermitted(key);
    this.#election = journals.leases.elect(key, {
      ttl: TTL,
      onElected: (leadership) => this.#lead(leadership),
    });
    await this.#awaitBeginning(this.#election);
  }

  /** Waits briefly for the election, so that `open()` rejects if this process wins and the broker denies it read access. */
  async #awaitBeginning(election: Election): Promise<void> {
    const { client } = this.#context.journals.services.runtime;
    const look = (): void => {
      if (election.leader && election.leader.holder !== client) this.#begun.resolve();
    };
    const unwatch = election.watch(look);
    const timer = setTimeout(this.#begun.resolve, BEGIN_MS);
    look();
    try {
      await this.#begun.promise;
    } catch (error) {
      await this.stop();
      throw error;
    } finally {
      unwatch();
      clearTimeout(timer);
    }
  }

  stop(): Promise<void> {
    return this.#life.stop(() => this.#stop());
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  async #stop(): Promise<void> {
    // Keep the lease until the handler has ended, or the next leader would handle the same event beside it.
    await this.#follower?.drain();
    const { heldKeys } = this.#context.journals.services.runtime;
    await heldKeys.afterRelease(this.#follower?.held, () => this.#election?.resign());
  }

  /** Stores the initial position, unless a position exists or another process stores one first. */
  async #begin(): Promise<void> {
    const { journals, key, beginning } = this.#context;
    if (await journals.compactions.get(key)) return;
    await journals.compactions.put(key, { ...(await beginning()), token: 0 });
  }

  async #lead({ token, signal }: Leadership): Promise<void> {
    const { journals, key } = this.#context;
    const { services, compactions } = journals;
    const { promise: over, resolve: end } = Promise.withResolvers<void>();
    onAbort(signal, end);
    if (signal.aborted) return;
    const stored = new StoredPosition(compactions, key, token, (error) => {
      if (!services.closed) services.runtime.log.warn({ err: error, key }, "position not stored");
      end();
    });
    try {
      await this.#begin(); // recreate the position if it was deleted
      const after = await stored.take(() => outlivesToken(this.#election!, signal, TTL));
      this.#position = after;
      const handled = (position: Position): void => {
        this.#position = position;
        stored.note(position);
      };
      const follower = await this.#context.follow(after, handled, stored);
      this.#follower = follower;
      this.#begun.resolve();
      follower.caughtUp.then(this.#life.catchUp, () => undefined);
      try {
        await Promise.race([over, follower.ended]);
      } catch (error) {
        this.#life.fail(error); // any other process with this contract would fail in the same way
        throw error;
      } finally {
        await follower.stop();
        await follower.held;
        await stored.leave();
      }
    } catch (error) {
      if (isRefusal(error)) this.#begun.reject(error);
      if (!isMeshError(error, "FENCED")) throw error; // the election logs the error and campaigns again
    }
  }
}
