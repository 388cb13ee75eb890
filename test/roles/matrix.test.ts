import { isMeshError, only, role, type Grant, type Role } from "@plexus/core";
import { checkRole, type Mesh } from "@plexus/mesh";
import { expect, test } from "vitest";
import { roles as crew } from "../../packages/examples/refactor-crew/src/plan/roles.ts";
import { roles as trading } from "../../packages/examples/trading/src/contracts/roles.ts";
import { silent } from "../support/mesh.ts";
import { startSecured } from "../support/secured.ts";
import { AGENTS, Clearing, ENTITIES, JOURNALS, STATES, TOPICS } from "./contracts.ts";
import { OPERATIONS, type Operation } from "./operations.ts";

/** Roles with few rights, so that no right hides what another one lacks. */
const NARROW = [
  role("idle", {}),
  role("worker", { hosts: [Clearing] }),
  role("caller", { calls: AGENTS, publishes: TOPICS }),
  role("submitter", { submits: [Clearing], subscribes: TOPICS }),
  role("limited", {
    calls: [only(Clearing, "list")],
    submits: [only(Clearing, "undo")],
    commands: [only(ENTITIES[0]!, "assess")],
  }),
  role("commander", { commands: ENTITIES, leases: ["books/2026"], locks: ["till"] }),
  role("reader", {
    reads: [Clearing, ENTITIES[0]!, JOURNALS[0]!, STATES[0]!, { bucket: "notes" }, "workspaces"],
  }),
  role("writer", { writes: [...JOURNALS, ...STATES, { bucket: "notes" }], locks: ["*"] }),
  role("follower", {
    follows: [...JOURNALS, ...ENTITIES].map((source) => ({ source, name: "sum" })),
  }),
  role("overseer", { operates: ["halt", "inspect"], leases: ["*"] }),
];
const ROLES = [...trading, ...crew, ...NARROW];

/** What allows an operation, by the manual and without a look at subjects. */
function grantFor({ grants }: Role, { rights, name, within }: Operation): Grant | undefined {
  return grants.find(
    (grant) =>
      rights.includes(grant.right) &&
      (grant.name === name || grant.name === "*") &&
      (!(grant.only ?? grant.where) || within?.(grant)),
  );
}

/** True if the broker has refused it, and the message names a right that is needed. */
function isExplained(error: unknown, { name }: Role, { rights: [right] }: Operation): boolean {
  if (!isMeshError(error, "UNAUTHORIZED")) return false;
  // An asker looks at its own certificate first, so that it asks no voter in vain.
  if (right !== "decides" && !String(error.cause).includes("Permissions Violation")) return false;
  return new RegExp(`^Role ${name} may not .+ Add to the role: .*${right}: \\[[^<]`).test(
    error.message,
  );
}

test("the matrix has an operation for each right of the examples' roles, and a role for each operation", () => {
  const untried = ROLES.flatMap(({ grants }) => grants).filter(
    ({ right, name }) =>
      name !== "*" && !OPERATIONS.some((one) => one.name === name && one.rights.includes(right)),
  );
  expect(untried).toEqual([]);
  expect(
    OPERATIONS.filter((operation) => !ROLES.some((one) => grantFor(one, operation))).map(
      ({ title }) => title,
    ),
  ).toEqual([]);
  expect(ROLES.length * OPERATIONS.length).toBeGreaterThan(3_000);
});

test.each([
  ["one broker", {}],
  ["a cluster of three", { cluster: true }],
] as const)(
  "on %s, each role can do what it lists, and the broker refuses it everything else",
  async (_, where) => {
    await using site = await startSecured(ROLES, { ...where, protection: "none", log: silent });
    const wrong: string[] = [];
    const logged: string[] = [];
    const note = ({ err }: { err?: unknown }): void => {
      if (isMeshError(err, "UNAUTHORIZED")) logged.push(err.message);
    };
    const log = { ...silent, debug: note, info: note, warn: note, error: note, child: () => log };
    const members = new Map<Role, Mesh>();
    for (const one of ROLES) members.set(one, await site.join(one.name, one.name, { log }));

    const attempt = async (one: Role, mesh: Mesh, operation: Operation): Promise<void> => {
      const grant = grantFor(one, operation);
      const outcome = await operation.run(mesh, site.admin, grant).then(
        () => "done",
        (error: unknown) => error,
      );
      if (grant ? outcome === "done" : isExplained(outcome, one, operation)) return;
      wrong.push(`${one.name} ${grant ? "may" : "may not"} ${operation.title}: ${String(outcome)}`);
    };
    const attemptAll = (operations: Operation[], allowed: boolean) =>
      Promise.all(
        [...members].map(async ([one, mesh]) => {
          for (const operation of operations) {
            if ((grantFor(one, operation) !== undefined) === allowed)
              await attempt(one, mesh, operation);
          }
        }),
      );

    const hosting = OPERATIONS.filter(({ rights }) => rights[0] === "hosts");
    await attemptAll(hosting, true);
    expect(wrong).toEqual([]);
    for (const mesh of members.values())
      await Promise.all(hosting.map(({ name }) => mesh.agents.waitFor(name)));
    await site.admin.workspace("w").write("seed", "text");
    await attemptAll(
      OPERATIONS.filter((one) => !hosting.includes(one)),
      true,
    );
    const violations = () =>
      site.brokers.flatMap((broker) => broker.log(10_000).match(/\w+ Violation.*/g) ?? []);
    expect.soft({ logged, violations: violations() }).toEqual({ logged: [], violations: [] });

    // To save time, the narrow roles but one have their refusals on one broker only.
    if (site.cluster) for (const one of NARROW.slice(1)) members.delete(one);
    await attemptAll(OPERATIONS, false);
    expect(wrong).toEqual([]);
    expect(violations()).not.toEqual([]);
    const [first] = NARROW;
    expect(await checkRole(members.get(first!)!, first!, { others: ROLES })).toMatchObject({
      ok: true,
    });
  },
);
