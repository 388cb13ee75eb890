import { declaredTools, getOrInsert, lineOf } from "@plexus/core";
import { sessionOf } from "../../session-of.ts";
import { exampleOf, trySubjects } from "../../transport/diagnosis/permission-probe.ts";

const checked = new WeakMap<object, Set<string>>();

/**
 * Warns once of each right that a declared tool will need, and that the role of this process lacks.
 * It only warns, because a missing right fails only that tool.
 */
export async function warnOfToolRights(mesh: { readonly agents: object }): Promise<void> {
  const { link, subjects, log } = sessionOf(mesh).requireOpen();
  const role = link.refusals.role?.name;
  if (role === undefined) return;
  const calls = [mesh, mesh.agents].flatMap((one) =>
    Array.from(declaredTools.calls.get(one) ?? []),
  );
  const needs = calls.map((target) => ({
    subject: `${subjects.mesh}.rpc.${target}.>`,
    what: `call ${target}, which a tool does`,
    line: lineOf({ right: "calls", kind: "agent", name: target.split(".")[0]! }),
  }));
  if (declaredTools.approvals.size > 0) {
    needs.push({
      subject: link.toBucket(`$KV.${subjects.mesh}-+questions.*`),
      what: `ask in the inbox for the approval of ${[...declaredTools.approvals].join(", ")}`,
      line: lineOf({ right: "operates", kind: "operation", name: "questions" }),
    });
  }
  const known = getOrInsert(checked, mesh, () => new Set<string>());
  const fresh = needs.filter(({ subject }) => !known.has(subject) && known.add(subject));
  if (fresh.length === 0) return;
  const publish = fresh.map(({ subject }) => subject);
  const probe = () => trySubjects(link, subjects.mesh, [{ publish, subscribe: [] }]);
  const refused = await link.refusals.trying(publish.map(exampleOf), probe).catch(() => undefined);
  for (const { subject, what, line } of fresh) {
    if (refused?.publish.has(subject))
      log.warn({ role }, `Role ${role} may not ${what}. Add to the role: ${line}`);
  }
}
