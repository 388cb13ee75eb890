// Every rule of rules.ts on every kind of kinds.ts. The kinds of one rule share a mesh.
import assert from "node:assert/strict";
import { agent, topic } from "@plexus/core";
import type { Models } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../support/mesh.ts";
import { deployment, useModels } from "../../support/models.ts";
import { KINDS, retry, type Execution, type Inside } from "./kinds.ts";
import { ONE_CALL, PATIENTLY, RULES, type Cell, type RuleName } from "./rules.ts";
import { Seen, hostWitness } from "./witness.ts";

const meshes = useMeshes();
const models = useModels();

/** Each kind has a key of its own. */
const Causes = topic("causes", { schema: z.string(), key: (kind) => kind, durable: true });
const Starter = agent("starter", { capabilities: { start: { on: Causes, durable: { retry } } } });

class HostedCell implements Cell {
  readonly seen = new Seen();
  execution!: Execution;
  readonly #kind: string;
  readonly #mesh: Mesh;
  #code!: (inside: Inside) => Promise<unknown>;
  #outcome: unknown = "has not begun";

  constructor(kind: string, mesh: Mesh) {
    this.#kind = kind;
    this.#mesh = mesh;
  }

  async host(llm: Models): Promise<Execution> {
    const site = { name: this.#kind, mesh: this.#mesh, llm, run: this.#execute };
    return (this.execution = await KINDS[this.#kind]!.host(site));
  }

  readonly run: Cell["run"] = async (code, event) => {
    this.#code = code;
    await this.#mesh.publish(Causes, this.#kind, { id: this.#kind, ...event });
    await vi.waitFor(() => assert.equal(this.#outcome, "has returned"), PATIENTLY);
  };

  readonly cancel = () => this.execution.cancel?.() ?? this.stopCascade();

  readonly stopCascade = () => this.#mesh.tasks.stopCascade(this.#kind, { topic: Causes });

  readonly #execute = async (inside: Inside): Promise<null> => {
    this.#outcome = "has not ended";
    try {
      await this.#code(inside);
    } catch (error) {
      this.#outcome = `has thrown ${String(error)}`;
      throw error;
    }
    this.#outcome = "has returned";
    return null;
  };
}

async function openModels(fleet: Mesh): Promise<Models> {
  const price = { input: 0, output: 0, request: 1 };
  const deployments = [deployment(await models.server(), { price })];
  return models.open({
    fleet,
    groups: { default: { deployments } },
    budgets: { tenant: ONE_CALL },
  });
}

test.for(Object.keys(RULES) as RuleName[])("every kind of execution: %s", async (rule) => {
  const kinds = Object.keys(KINDS).filter((kind) => !KINDS[kind]!.exceptions?.[rule]);
  const mesh = await meshes.join();
  const llm = await openModels(mesh);
  const cells = new Map(kinds.map((kind) => [kind, new HostedCell(kind, mesh)]));
  await using hosts = new AsyncDisposableStack();
  await Promise.all([...cells.values()].map(async (cell) => hosts.use(await cell.host(llm))));
  const start = async (kind: string) => void (await cells.get(kind)!.execution.start());
  hosts.use(await mesh.host(Starter, { start }, { drainTimeout: 1 }));
  hosts.use(await hostWitness(mesh, llm, (kind) => cells.get(kind)!.seen));

  const failures: Record<string, string> = {};
  const judge = (kind: string) =>
    RULES[rule]
      .check(cells.get(kind)!, kind)
      .catch((error: unknown) => (failures[kind] = String(error)));
  await Promise.all(kinds.map(judge));
  expect(failures, `An execution ${RULES[rule].title}`).toEqual({});
});
