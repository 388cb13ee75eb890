import { quote, toJson, toJsonSchema, type State } from "@plexus/core";
import { Refusal } from "../base/errors.ts";
import type { Authorizer } from "./authorizer.ts";
import { assertOwnKey, boundParameter, isOwnKey, keyedStore } from "./tenancy.ts";
import { held } from "./topics.ts";

export interface OfferedState {
  readonly name: string;
  readonly description: string;
  readonly schema: unknown;
}

export interface StateValue {
  readonly key: string;
  /** The value, or undefined if the key was removed. */
  readonly value: unknown;
  readonly revision: number;
}

const shown = ({ key, value, revision }: StateValue): StateValue => ({
  key,
  value: toJson(value),
  revision,
});

/** The shared states that one caller may read. */
export class CallerStates {
  readonly #authorizer: Authorizer;
  #listed: OfferedState[] | undefined;

  constructor(authorizer: Authorizer) {
    this.#authorizer = authorizer;
  }

  list(): readonly OfferedState[] {
    return (this.#listed ??= this.#allowed().map(({ name, description, schema }) => ({
      name,
      description,
      schema: toJsonSchema(schema, "output"),
    })));
  }

  async keys(name: string): Promise<string[]> {
    this.#authorizer.count();
    return (await this.#open(name).keys()).filter((key) => this.#isOwn(name, key));
  }

  async get(name: string, key: string): Promise<StateValue | undefined> {
    this.#authorizer.count();
    const found = await this.#open(name, key).get(key);
    return found && shown(found);
  }

  /** Calls the listener with the current values, then with each change. Resolves with a function that stops the watch. */
  async watch(
    name: string,
    listener: (change: StateValue) => void,
    {
      key,
      signal,
    }: { readonly key?: string | undefined; readonly signal?: AbortSignal | undefined } = {},
  ): Promise<() => void> {
    const state = this.#open(name, key);
    const tell = (change: StateValue) => {
      if (this.#isOwn(name, change.key)) listener(shown(change));
    };
    return held(this.#authorizer, signal, () =>
      state.watch(tell, key === undefined ? {} : { key }),
    );
  }

  #isOwn(name: string, key: string): boolean {
    return isOwnKey(this.#authorizer.identity, keyedStore("state", name), key);
  }

  #open(name: string, key?: string) {
    const contract = this.#allowed().find((one) => one.name === name);
    if (!contract)
      throw new Refusal(404, "INVALID_INPUT", `No state ${quote(name)} is offered to you.`);
    const { identity } = this.#authorizer;
    // Without a key, this checks only that the rights say whose data the caller reads.
    if (key === undefined) boundParameter(identity, keyedStore("state", name));
    else assertOwnKey(identity, keyedStore("state", name), key);
    this.#authorizer.sample("state", name);
    return this.#authorizer.shared.mesh.state(contract);
  }

  #allowed(): State[] {
    return this.#authorizer.shared.settings.states.filter(({ name }) =>
      this.#authorizer.mayRead("state", name),
    );
  }
}
