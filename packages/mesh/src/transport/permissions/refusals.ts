import { setImmediate as turn } from "node:timers/promises";
import { MeshError } from "@plexus/core";
import {
  beyondRole,
  denialIn,
  meaningOf,
  unauthorized,
  type Denial,
  type HeldRole,
} from "./denial.ts";
import { ActiveRefusals, stoppedBy } from "./active-refusals.ts";
import { inDomain } from "./permissions.ts";
import { singleFlight } from "../../base/single-flight.ts";

const LACKS_ROOM_MS = 15_000; // longer than the pause between the retries of a refused write

/** Called for a refused publish. Returns true if the publish was the listener's own, and its sender has been told. */
export type RefusalListener = (subject: string, error: MeshError) => boolean;

const TOO_MANY = /maximum subscriptions exceeded/i;
/** Matches the requests made through nats.js, which itself reports a refusal to their sender. */
const AWAITED = /\.API\.(?:STREAM\.(?:CREATE|INFO|LIST)|CONSUMER\.CREATE)\b/;
const MAX_LOGGED = 1_000;
/** Subscriptions that serve observers or coordinate stream upkeep. A process can do its work without permission for them. */
const FOR_OTHERS = /^\$SRV\.|^[^.]+\.(?:tap|drain\..+|ctl\.(?:domain|replicas|waits))$/;
/** Subjects that a process tries on its own initiative, and can do without. */
const OPTIONAL = /^\$SRV\.|^[^.]+\.(?:tap(?:\.[^>]*)?|ctl\.(?:domain|replicas|waits))$/;

interface RefusingLink {
  readonly mesh: string;
  /** Resolves when the broker has seen everything sent so far. */
  flush(): Promise<void>;
  reportError(error: MeshError): void;
}

/** The refusal state of one subscription. */
export class Interest {
  readonly subject: string;
  readonly #onRefused: ((error: MeshError) => void) | undefined;
  #refusal: MeshError | undefined;

  constructor(subject: string, onRefused: ((error: MeshError) => void) | undefined) {
    this.subject = subject;
    this.#onRefused = onRefused;
  }

  /** The error with which the broker refused the subscription, if any. */
  get refusal(): MeshError | undefined {
    return this.#refusal;
  }

  refuse(error: MeshError): void {
    this.#refusal = error;
    this.#onRefused?.(error);
  }
}

/**
 * Tracks the broker's refusals on one connection. The broker reports a refusal separately from its request: for a permission it names the
 * subject, and for the subscription limit it names nothing. So senders listen here for their subjects, and the newest subscriptions are
 * assumed to be those over the limit.
 */
export class Refusals {
  /** This process's role, if it has one. Refusals then name the missing right, and an admin manages the streams. */
  role: HeldRole | undefined;
  /** Called for each permission that this process needed and lacks. */
  onDenied: ((denial: Denial) => void) | undefined;
  /** The JetStream domain that the process has chosen. The domain's own server reports refused subjects without the domain. */
  domain: string | undefined;
  /** One retry function for each subscription that the broker has refused and that this process keeps trying to restore. */
  readonly renewals = new Set<() => Promise<void>>();

  /** The refusals that keep hosts from their work. */
  readonly obstacles = new ActiveRefusals();
  /** The number of writes that were refused because the broker's or the account's storage was full. */
  writesWithoutRoom = 0;
  #withoutRoomMs = -Infinity;
  readonly #link: RefusingLink;
  readonly #trials = new Set<ReadonlySet<string>>();
  readonly #listeners = new Set<RefusalListener>();
  /** Subscriptions that the broker may yet refuse, in the order in which they were made. */
  readonly #fresh = new Set<Interest>();
  readonly #rehearsed = new Map<string, Interest>();
  #made = 0;
  #over = 0;
  readonly #logged = new Set<string>();

  constructor(link: RefusingLink) {
    this.#link = link;
  }

  countWriteWithoutRoom(): void {
    this.writesWithoutRoom++;
    this.#withoutRoomMs = performance.now();
  }

  /** True if a full store has refused a write just now. */
  get lacksRoom(): boolean {
    return performance.now() - this.#withoutRoomMs < LACKS_ROOM_MS;
  }

  /** Calls `listener` for each publish that the broker refuses. Returns a function that removes the listener. */
  listen(listener: RefusalListener): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  /** Runs work that tests these subjects on purpose, so that their refusals are not reported to {@link onDenied}. */
  trying<T>(subjects: readonly string[], work: () => Promise<T>): Promise<T> {
    const trial = new Set(subjects);
    this.#trials.add(trial);
    return work().finally(() => this.#trials.delete(trial));
  }

  /** Rejects a nats.js request when it is refused. nats.js misses the refusal if the server has removed the domain from the subject. */
  unlessRefused<T>(subject: string, request: Promise<T>): Promise<T> {
    if (this.domain === undefined) return request;
    const { promise: refused, reject } = Promise.withResolvers<never>();
    const stop = this.listen((to, error) => {
      if (to === subject) reject(error);
      return to === subject;
    });
    return Promise.race([request, refused]).finally(stop);
  }

  /** Converts a denial into an error that names the permission or right to grant. */
  explain(denial: Denial, cause?: unknown): MeshError {
    return this.role ? beyondRole(denial, this.role, cause) : unauthorized(denial, cause);
  }

  /** Handles a connection error. Returns the error to log, or undefined if a sender was told or the same error was already logged. */
  handleError(error: Error): Error | undefined {
    if (TOO_MANY.test(error.message)) {
      if (this.#fresh.size === 0) return tooMany(error);
      this.#over++;
      void this.settled();
      return undefined;
    }
    const denial = denialIn(error);
    if (denial === undefined) return error;
    return this.#denied(denial, this.explain(denial, error));
  }

  /** Like {@link heard}, for a message that this process did not send because no receiver would trust it. */
  withheld(subject: string, why: MeshError | undefined): MeshError | undefined {
    const denial = { operation: "publish", subject } as const;
    return this.#denied(denial, why ?? this.explain(denial));
  }

  #denied(denial: Denial, refusal: MeshError): MeshError | undefined {
    const sent = inDomain(denial.subject, this.domain);
    const tried = [...this.#trials].some((subjects) => subjects.has(sent));
    if (!tried && !OPTIONAL.test(denial.subject)) this.onDenied?.(denial);
    if (denial.operation === "publish") {
      const stopped = tried ? undefined : stoppedBy(denial, this.#link.mesh);
      if (stopped) this.obstacles.note(stopped, refusal);
      let handled = false;
      for (const listener of this.#listeners) handled = listener(sent, refusal) || handled;
      if (handled || (this.role && AWAITED.test(denial.subject))) return undefined;
    }
    const rehearsed = denial.operation === "subscribe" && this.#rehearsed.get(denial.subject);
    if (rehearsed) {
      rehearsed.refuse(refusal);
      return undefined;
    }
    if (denial.operation === "subscribe" && FOR_OTHERS.test(denial.subject)) return undefined;
    const meaning = meaningOf(denial);
    if (this.#logged.has(meaning)) return undefined;
    if (this.#logged.size < MAX_LOGGED) this.#logged.add(meaning);
    return refusal;
  }

  /** Registers a new subscription, which the broker may still refuse. */
  expect(subject: string, onRefused?: (error: MeshError) => void): Interest {
    const interest = new Interest(subject, onRefused);
    this.#fresh.add(interest);
    this.#made++;
    return interest;
  }

  /** Resolves with the denied subjects among test subscriptions that the caller has just made and ended, so that they take no room. */
  async deniedAmong(subjects: readonly string[]): Promise<Interest[]> {
    const interests = subjects.map((subject) => this.expect(subject));
    for (const interest of interests) this.#rehearsed.set(interest.subject, interest);
    await this.settled();
    for (const subject of subjects) this.#rehearsed.delete(subject);
    for (const interest of interests) this.forget(interest);
    return interests.filter(({ refusal }) => refusal?.code === "UNAUTHORIZED");
  }

  /** Handles the error that nats.js passes to a subscription's callback. */
  refuse(interest: Interest, error: Error): void {
    const denial = denialIn(error);
    if (denial) this.#refuse(interest, this.explain(denial, error));
  }

  #refuse(interest: Interest, error: MeshError): void {
    const { subject } = interest;
    const stopped = stoppedBy({ operation: "subscribe", subject }, this.#link.mesh);
    if (stopped) this.obstacles.note(stopped, error, interest);
    interest.refuse(error);
  }

  /** Unregisters a subscription that has ended. */
  forget(interest: Interest): void {
    this.#fresh.delete(interest);
    if (interest.refusal) this.obstacles.release(interest);
  }

  /** Resolves when it is known which of the subscriptions made so far the broker has refused. */
  readonly settled = singleFlight(() => this.#settle());

  /** Retries the refused subscriptions that are waiting to be restored, because the permissions may have changed. */
  readonly renew = singleFlight(async () => {
    await Promise.allSettled([...this.renewals].map((again) => again()));
  });

  async #settle(): Promise<void> {
    for (let seen = -1; seen < this.#made;) {
      seen = this.#made;
      try {
        // The loop repeats only if another subscription was made in the meantime.
        await this.#link.flush();
      } catch {
        return; // the next connection makes all subscriptions again
      }
      await turn(); // errors are reported one turn after they arrive
    }
    const over = this.#over;
    this.#over = 0;
    const refused = over === 0 ? [] : [...this.#fresh].slice(-over);
    this.#fresh.clear();
    for (const interest of refused) this.#refuse(interest, tooMany());
    if (refused.length > 0) this.#link.reportError(tooMany()); // some subscribers have no caller to report to
  }
}

function tooMany(cause?: unknown): MeshError {
  const text =
    "The broker refuses another subscription: this connection or its account has as many as it may. Raise max_subscriptions of the account and max_subs of the server.";
  return new MeshError("LIMIT_EXCEEDED", text, { cause });
}
