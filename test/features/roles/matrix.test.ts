import { isMeshError, only, role, type Grant, type Role } from "@plexus/core";
import { checkRole, type Mesh } from "@plexus/mesh";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { roles as crew } from "../../../packages/examples/refactor-crew/src/plan/roles.ts";
import { roles as trading } from "../../../packages/examples/trading/src/contracts/roles.ts";
import { inTurn, silent } from "../../support/mesh.ts";
import { startSecured, type SecuredMesh } from "../../support/secured.ts";
import { sized } from "../../support/size.ts";
import { AGENTS, Clearing, ENTITIES, JOURNALS, STATES, TOPICS, WORKSPACES } from "./contracts.ts";
import { OPERATIONS, type Operation } from "./operations.ts";

const IDLE = role("idle", {});
/** Roles with few rights, so that no right hides what another one lacks. */
const NARROW = [
  IDLE,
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
const GROUPS: [string, Role[]][] = [
  ["the trading example", [...trading]],
  ["the crew example", [...crew]],
  ["few rights", NARROW],
];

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

/** One or two things of each kind, and roles that have each right to them. */
const SAMPLE = {
  names: [
    ...[Clearing, ENTITIES[0]!, ...JOURNALS, ...STATES].map(({ name }) => name),
    ...`desk.status.{seat} ticks workflow-crew-search ${WORKSPACES} large-orders`.split(" "),
    ..."notes books/2026 till halt inspect *".split(" "),
  ],
  roles: ["risk", "order", "founder", "reviewer", "integrator", ...NARROW.map(({ name }) => name)],
};
const WHOLE = { roles: ROLES, operations: OPERATIONS };
const SAMPLED = {
  roles: ROLES.filter(({ name }) => SAMPLE.roles.includes(name)).map(withinSample),
  operations: OPERATIONS.filter(({ name }) => SAMPLE.names.includes(name)),
};

function withinSample(one: Role): Role {
  return { ...one, grants: one.grants.filter(({ name }) => SAMPLE.names.includes(name)) };
}

/** Whether a role tries an operation that it may not do. Roles share out those on things to which they have no right at all. */
function triesRefused(one: Role, operation: Operation): boolean {
  const turn = ROLES.findIndex(({ name }) => name === one.name) + OPERATIONS.indexOf(operation);
  return (
    one.grants.length === 0 ||
    one.grants.some(({ name }) => name === operation.name || name === "*") ||
    turn % sized(8, 1) === 0
  );
}

describe.each([
  { where: "one broker", cluster: false, ...WHOLE },
  // Each broker allows and refuses by itself, so a cluster adds little.
  { where: "a cluster of three", cluster: true, ...sized(SAMPLED, WHOLE) },
])("on $where", ({ cluster, roles: all, operations: tried }) => {
  const members = new Map<Role, Mesh>();
  const hosting = tried.filter(({ rights }) => rights[0] === "hosts");
  const among = (group: Role[]) => all.filter(({ name }) => group.some((one) => one.name === name));
  const logged: string[] = [];
  const note = ({ err }: { err?: unknown }): void => {
    if (isMeshError(err, "UNAUTHORIZED")) logged.push(err.message);
  };
  let site: SecuredMesh;

  beforeAll(async () => {
    site = await startSecured(all, { cluster, protection: "none", log: silent });
    const log = { ...silent, debug: note, info: note, warn: note, error: note, child: () => log };
    for (const one of all) members.set(one, await site.join(one.name, one.name, { log }));
    const wrong = await wrongOf(all, hosting, true);
    if (wrong.length > 0) throw new Error(wrong.join("\n"));
    for (const mesh of members.values())
      await Promise.all(hosting.map(({ name }) => mesh.agents.waitFor(name)));
    await site.admin.workspace("w").write("seed", "text");
  });
  afterAll(() => site[Symbol.asyncDispose]());

  /** Each role tries those of the operations that it is allowed, or those that it is not. */
  async function wrongOf(roles: Role[], operations: Operation[], allowed: boolean) {
    const wrong: string[] = [];
    const attempt = async (one: Role, operation: Operation): Promise<void> => {
      const grant = grantFor(one, operation);
      if ((grant !== undefined) !== allowed) return;
      if (!allowed && !triesRefused(one, operation)) return;
      const outcome = await operation.run(members.get(one)!, site.admin, grant).then(
        () => "done",
        (error: unknown) => error,
      );
      if (grant ? outcome === "done" : isExplained(outcome, one, operation)) return;
      wrong.push(`${one.name} ${grant ? "may" : "may not"} ${operation.title}: ${String(outcome)}`);
    };
    await Promise.all(roles.map((one) => inTurn(operations, (next) => attempt(one, next))));
    return wrong;
  }

  const violations = () =>
    site.brokers.flatMap((broker) => broker.log(10_000).match(/\w+ Violation.*/g) ?? []);

  test.each(GROUPS)("each role of %s can do what it lists", async (_, roles) => {
    const others = tried.filter((one) => !hosting.includes(one));
    expect(await wrongOf(among(roles), others, true)).toEqual([]);
    expect({ logged, violations: violations() }).toEqual({ logged: [], violations: [] });
  });

  test.each(GROUPS)("the broker refuses the roles of %s everything else", async (_, roles) => {
    expect(await wrongOf(among(roles), tried, false)).toEqual([]);
    expect(violations()).not.toEqual([]);
  });

  test("checkRole finds the same", async () => {
    const idle = among([IDLE])[0]!;
    expect(await checkRole(members.get(idle)!, idle, { others: all })).toMatchObject({ ok: true });
  });
});
