import { ModelPool, type ModelLender } from "@plexus/assistant";
import { localFleet, openModels, type ModelSpec, type Models } from "@plexus/llm";
import { contendersOf, declaredGroups } from "../llm/compare/contenders.ts";
import type { ReplayOptions } from "./options.ts";

/** Opens the models of one replay. They share a fleet in this process, so one cap covers all of them and no mesh is charged. */
export class ReplayModels implements AsyncDisposable {
  readonly #options: ReplayOptions;
  readonly #fleet = localFleet();
  readonly #pool = new ModelPool((model) => openModels({ fleet: this.#fleet, model }));
  /** The opened models, keyed by name. The key `undefined` is the default model. */
  readonly #named = new Map<string | undefined, Promise<Models>>();
  #groups: Promise<object> | undefined;

  constructor(options: ReplayOptions) {
    this.#options = options;
  }

  /** A model that the command line or a record names, in the forms of `plexus llm compare`. */
  named(name: string): ModelLender {
    return async () => ({ models: await this.#open(name), route: name });
  }

  /** Opens the model that an assistant's definition names: a model group of the mesh file, or else as a host would open it. */
  readonly defined = (model: ModelSpec | undefined): ModelLender => {
    return async (opened) => {
      if (model === undefined) return { models: await this.#open(model), route: "default" };
      const groups = await (this.#groups ??= declaredGroups(this.#options.meshFile));
      if (typeof model === "string" && Object.hasOwn(groups, model))
        return this.named(model)(opened);
      return { models: await this.#pool.lend(model, opened), route: "default" };
    };
  };

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#pool[Symbol.asyncDispose]();
    for (const one of await Promise.allSettled(this.#named.values()))
      if (one.status === "fulfilled") await one.value[Symbol.asyncDispose]();
  }

  #open(name: string | undefined): Promise<Models> {
    const open = async () => {
      if (name === undefined) return openModels({ fleet: this.#fleet });
      const { groups } = await contendersOf({ ...this.#options, models: [name] });
      return openModels({ fleet: this.#fleet, groups });
    };
    return this.#named.getOrInsertComputed(name, open);
  }
}
