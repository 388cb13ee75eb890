import { lineOf, type Grant } from "@plexus/core";
import type { Session } from "../../session.ts";
import { exampleOf, trySubjects } from "../../transport/diagnosis/permission-probe.ts";

/** The subjects that each session has tried, since a handler may declare its tools at each call. */
const tried = new WeakMap<Session, Set<string>>();

/** Warns if the role of this process may not call a capability that it has declared as a tool. */
export function checkToolRight(session: Session, agent: string, capability: string): void {
  const subject = `${session.mesh}.rpc.${agent}.${capability}.>`;
  const grant: Grant = { right: "calls", kind: "agent", name: agent };
  void warnIfRefused(session, subject, `call ${agent}.${capability}, which a tool does`, grant);
}

/** Warns if the role of this process may not ask in the inbox, for which it has made an approver. */
export function checkApproverRight(session: Session): void {
  const subject = `$KV.${session.mesh}-+questions.*`;
  const grant: Grant = { right: "operates", kind: "operation", name: "questions" };
  void warnIfRefused(session, subject, "ask for approvals in the inbox", grant);
}

/** Only warns, because the process can do its other work, and gets a new right without a restart. */
async function warnIfRefused(
  session: Session,
  pattern: string,
  action: string,
  grant: Grant,
): Promise<void> {
  if (session.closing) return;
  const { link, log } = session.requireOpen();
  const role = link.refusals.role?.name;
  if (role === undefined) return;
  const known = tried.getOrInsertComputed(session, () => new Set<string>());
  if (known.has(pattern)) return;
  known.add(pattern);
  const subject = pattern.startsWith("$KV.") ? link.toBucket(pattern) : pattern;
  const probe = () => trySubjects(link, session.mesh, [{ publish: [subject], subscribe: [] }]);
  try {
    const refused = await link.refusals.trying([exampleOf(subject)], probe);
    if (refused.publish.has(subject))
      log.warn({ role }, `Role ${role} may not ${action}. Add to the role: ${lineOf(grant)}`);
  } catch {
    known.delete(pattern); // the broker is unreachable, so the next declaration tries again
  }
}
